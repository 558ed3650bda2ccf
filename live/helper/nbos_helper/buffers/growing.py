"""Lets a tensor on a mapped blob grow in place, by `resize_` or `out=`, as the original could.

PyTorch only grows memory that it has allocated itself, and a copy would cost each standby the size
of the model. PyTorch has no call that makes other memory resizable (`_swap_data_ptr_` moves that
property along with the memory), so this module sets the resizable flag and the allocator in the
C++ storage object. Growing then copies the content to new memory and releases the map.
"""

from __future__ import annotations

import functools
import sys
from typing import Any, NamedTuple

from ..internals import read_bytes, write_bytes
from .memory import untyped_storage

# Of a c10::StorageImpl: its vtable and reference counts, and a size that every version has.
HEADER_BYTES, LEAST_BYTES = 16, 80


class Fields(NamedTuple):
    resizable_at: int
    allocator_at: int
    allocator: int


def let_grow(tensor: Any) -> bool:
    """Makes a tensor's storage resizable. Returns False if that fails, as without NumPy."""
    fields = find_fields()
    if fields is not None:
        address = untyped_storage(tensor)._cdata
        write_bytes(address + fields.allocator_at, fields.allocator.to_bytes(8, sys.byteorder))
        write_bytes(address + fields.resizable_at, b'\1')
    return fields is not None


@functools.cache
def find_fields() -> Fields | None:
    """By comparing storages of this version of PyTorch; None unless the result is unambiguous."""
    torch = sys.modules['torch']
    try:
        own, other = (torch.empty(8, dtype=torch.uint8, device='cpu') for _ in range(2))
        borrowed = torch.frombuffer(bytearray(8), dtype=torch.uint8)
        before = bytes_of(own)
        # This clears the flag and nothing else.
        own.numpy()
        after = bytes_of(own)
    except Exception:
        return None
    changed = [at for at in range(HEADER_BYTES, LEAST_BYTES) if before[at] != after[at]]
    if len(changed) != 1 or (before[changed[0]], bytes_of(borrowed)[changed[0]]) != (1, 0):
        return None
    # Find the allocator field: the only pointer after the flags that is equal in both storages that
    # PyTorch allocated, and null in the borrowed storage.
    found = []
    for at in range((changed[0] // 8 + 1) * 8, LEAST_BYTES, 8):
        mine, others, borrowers = (int.from_bytes(bytes_of(each)[at:at + 8], sys.byteorder)
                                   for each in (own, other, borrowed))
        if mine == others != 0 and borrowers == 0:
            found.append(Fields(changed[0], at, mine))
    return found[0] if len(found) == 1 else None


def bytes_of(tensor: Any) -> bytes:
    return read_bytes(untyped_storage(tensor)._cdata, LEAST_BYTES)
