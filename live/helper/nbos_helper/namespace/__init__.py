"""Variables as units: which objects belong together, what changed, how they come back."""
