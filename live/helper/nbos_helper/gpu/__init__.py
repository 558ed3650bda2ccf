"""The GPUs of a kernel: its lease, parking, and copies of what lies on the cards."""
