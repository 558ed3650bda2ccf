"""Reads the buffers of a column, without a copy, through Arrow's C data interface.

https://arrow.apache.org/docs/format/CDataInterface.html
"""

from __future__ import annotations

import ctypes
from collections.abc import Iterator
from ctypes import CFUNCTYPE, POINTER, c_char_p, c_int, c_int64, c_void_p
from typing import Any, NamedTuple

from ..internals import buffer_at, struct_in_capsule

# The bytes of one value, by the start of a type's format string.
WIDTHS = {
    **dict.fromkeys('cC', 1), **dict.fromkeys('sSe', 2),
    **dict.fromkeys(('i', 'I', 'f', 'tdD'), 4),
    **dict.fromkeys(('l', 'L', 'g', 'ts', 'tD', 'ttn'), 8),
}
VIEW_BYTES = DECIMAL_BYTES = 16
OFFSET_BYTES = 8
EMPTY = memoryview(b'')
RELEASE = CFUNCTYPE(None, c_void_p)
GET = CFUNCTYPE(c_int, c_void_p, c_void_p)


class UnknownLayout(Exception):
    """This module cannot read the column's type."""


class Schema(ctypes.Structure):
    pass


class Array(ctypes.Structure):
    pass


class Stream(ctypes.Structure):
    _fields_ = (('get_schema', GET), ('get_next', GET))


Schema._fields_ = (
    ('format', c_char_p), ('name', c_char_p), ('metadata', c_void_p), ('flags', c_int64),
    ('n_children', c_int64), ('children', POINTER(POINTER(Schema))), ('dictionary', c_void_p),
    ('release', RELEASE), ('private_data', c_void_p))
Array._fields_ = (
    ('length', c_int64), ('null_count', c_int64), ('offset', c_int64), ('n_buffers', c_int64),
    ('n_children', c_int64), ('buffers', POINTER(c_void_p)), ('children', POINTER(POINTER(Array))),
    ('dictionary', c_void_p), ('release', RELEASE), ('private_data', c_void_p))


class Exported:
    """Keeps an exported schema or array valid for as long as something refers to this object."""

    def __init__(self, struct: Any, get: Any, stream: Stream) -> None:
        self.struct = struct
        if get(ctypes.addressof(stream), ctypes.addressof(struct)) != 0:
            raise UnknownLayout

    def __del__(self) -> None:
        if self.struct.release:
            self.struct.release(ctypes.addressof(self.struct))


class Node(NamedTuple):
    """One array of a chunk. A nested type has several, each parent before its children."""

    length: int
    null_count: int
    buffers: list[memoryview]
    # Whether the number of buffers varies, as for strings.
    is_variadic: bool


def chunks_of(column: Any) -> Iterator[list[Node]]:
    """Raises UnknownLayout."""
    capsule = column.__arrow_c_stream__()
    stream = struct_in_capsule(Stream, capsule, b'arrow_array_stream')
    schema = Exported(Schema(), stream.get_schema, stream)
    while (chunk := Exported(Array(), stream.get_next, stream)).struct.release:
        yield list(nodes_of(schema.struct, chunk.struct, chunk))


def nodes_of(schema: Schema, array: Array, owner: Exported) -> Iterator[Node]:
    kind, offset, length = schema.format.decode(), array.offset, array.length
    if schema.dictionary or array.null_count < 0:
        raise UnknownLayout

    def view(index: int, start: int, nbytes: int) -> memoryview:
        if nbytes == 0:
            return EMPTY
        buffer = buffer_at(array.buffers[index] + start, nbytes)
        buffer._nbos_owner = owner
        return memoryview(buffer).cast('B')

    def bits(index: int) -> memoryview:
        shift = offset % 8
        found = view(index, offset // 8, (shift + length + 7) // 8)
        if shift == 0:
            return found
        return memoryview((int.from_bytes(found, 'little') >> shift).to_bytes(len(found), 'little'))

    is_variadic = kind in ('vu', 'vz')
    if is_variadic:
        sizes = view(array.n_buffers - 1, 0, 8 * (array.n_buffers - 3)).cast('q')
        buffers = [view(1, offset * VIEW_BYTES, length * VIEW_BYTES),
                   *(view(2 + at, 0, size) for at, size in enumerate(sizes))]
    elif kind == 'b':
        buffers = [bits(1)]
    elif kind == '+L':
        buffers = [view(1, offset * OFFSET_BYTES, (length + 1) * OFFSET_BYTES)]
    elif kind.startswith(('+s', '+w:')) and offset == 0:
        buffers = []
    else:
        width = width_of(kind)
        buffers = [view(1, offset * width, length * width)]
    validity = bits(0) if array.null_count else EMPTY
    yield Node(length, array.null_count, [validity, *buffers], is_variadic)
    for at in range(array.n_children):
        yield from nodes_of(schema.children[at].contents, array.children[at].contents, owner)


def width_of(kind: str) -> int:
    if kind.startswith('d:') and kind.count(',') == 1:
        return DECIMAL_BYTES
    for start, width in WIDTHS.items():
        if kind.startswith(start):
            return width
    raise UnknownLayout
