"""Whether a cell needs a GPU, decided before any of its code runs."""
