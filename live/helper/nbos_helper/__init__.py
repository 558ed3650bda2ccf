"""The helper inside a kernel; docs/reference/helper-protocol.md has its messages and formats.

Importing `install` puts it in place. Each subpackage says its job in its `__init__.py`.
"""
