"""Frames exported buffers as a record batch of Arrow's IPC stream format, without copying them.

https://arrow.apache.org/docs/format/Columnar.html#serialization-and-interprocess-communication-ipc
"""

from __future__ import annotations

import struct

from .arrow_export import Node

CONTINUATION = b'\xff' * 4
END_OF_STREAM = CONTINUATION + bytes(4)
METADATA_V5, RECORD_BATCH = 4, 3
ALIGNMENT = 8


def schema_message(stream: bytes) -> bytes:
    """The first message of a stream."""
    return stream[:8 + int.from_bytes(stream[4:8], 'little')]


def stream_parts(schema: bytes, nodes: list[Node]) -> list[bytes | memoryview]:
    """The pieces that, joined, are a stream with one batch of one column."""
    body: list[bytes | memoryview] = []
    places, size = [], 0
    for buffer in (buffer for node in nodes for buffer in node.buffers):
        padding = bytes(-len(buffer) % ALIGNMENT)
        places.append((size, len(buffer)))
        body += [buffer, padding]
        size += len(buffer) + len(padding)
    header = batch_header(nodes, places, size)
    return [schema, CONTINUATION + struct.pack('<i', len(header)) + header, *body, END_OF_STREAM]


def batch_header(nodes: list[Node], places: list[tuple[int, int]], body_bytes: int) -> bytes:
    """The FlatBuffer of a `Message` with a `RecordBatch`. Each offset is relative to itself."""
    lengths = vector([(node.length, node.null_count) for node in nodes])
    buffers = vector(places)
    variadic = vector([(len(node.buffers) - 2,) for node in nodes if node.is_variadic])
    return b''.join([
        # Byte 0: the offset of the Message, and its vtable.
        struct.pack('<I6H', 16, 12, 24, 16, 18, 4, 8),
        # Byte 16: the Message's vtable offset, header, bodyLength, version and header type.
        struct.pack('<iIqhB5x', 12, 36, body_bytes, METADATA_V5, RECORD_BATCH),
        # Byte 40: the RecordBatch's vtable.
        struct.pack('<7H2x', 14, 24, 8, 4, 16, 0, 20),
        # Byte 56: its vtable offset, nodes, length, buffers and variadicBufferCounts.
        struct.pack('<iIqII', 16, 24, nodes[0].length, 12 + len(lengths),
                    8 + len(lengths) + len(buffers)),
        # Byte 80: the three vectors.
        lengths, buffers, variadic,
    ])


def vector(items: list) -> bytes:
    """Structs of 64-bit numbers, after four bytes of padding and their count."""
    numbers = [number for item in items for number in item]
    return struct.pack(f'<4xI{len(numbers)}q', len(items), *numbers)
