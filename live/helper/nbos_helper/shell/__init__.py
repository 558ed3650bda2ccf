"""The helper's place in the kernel: messages, records of cells, pins and notes."""
