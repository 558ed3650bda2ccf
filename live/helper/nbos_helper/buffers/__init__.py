"""Large memory: whether it changed, its hash, and its files."""
