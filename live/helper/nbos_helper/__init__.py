"""The helper inside a kernel; docs/helper-protocol.md describes its messages and formats.

Importing `install` puts it in place. Each subpackage says its job in its `__init__.py`.
"""
