"""State that no variable holds: settings, generators, and what cells put into libraries."""
