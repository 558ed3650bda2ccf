"""The helper inside a kernel; see docs/helper-protocol.md.

`install` puts it in place; nothing else has an effect when it is imported. Other modules are in
the order in which they build on each other: `wire` and the modules that take objects apart,
`capture` and `apply` for the state of a namespace, `records` for a cell's, `handlers` for messages.
"""
