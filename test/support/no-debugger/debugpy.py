"""Hides the real package from kernels; see ../debugger.ts."""

raise ImportError('the test runner hides debugpy, unless the file has the line // needs-debugger')
