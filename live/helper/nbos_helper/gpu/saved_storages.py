"""Finds the GPU storages that still equal their saved files, such as a model's frozen weights.

Nothing tells reliably that a tensor is unchanged: `.data` and raw CUDA kernels leave its `_version`
as it is. So every byte is compared, through one small buffer. That takes a fraction of the time of
a copy and its hash, and no host memory.
"""

from __future__ import annotations

import contextlib
import ctypes
import mmap
import os
from collections.abc import Container
from typing import Any

from ..budget import BUDGET
from ..buffers.maps import LIBC, map_blob
from ..kernel import HELPER

# Smaller storages are copied, which costs about as much as opening their files.
MIN_COMPARED_BYTES = 256 << 10
# Small enough to stay in the CPU's cache between its transfer and its comparison.
CHUNK_BYTES = 1 << 20


class SavedStorages:
    # (device, address, bytes) of a storage → the hash of its content at the last capture
    hashes: dict[tuple, str] = {}

    @staticmethod
    def remember(hashes: dict[tuple, str], saved: Container[str]) -> None:
        """Adds a capture's hashes, and forgets those that are no longer among the `saved` blobs."""
        known = {**SavedStorages.hashes, **hashes}
        SavedStorages.hashes = {key: each for key, each in known.items() if each in saved}

    @staticmethod
    def equal_file(torch: Any, key: tuple, flat: Any) -> tuple[mmap.mmap, str] | None:
        """A map of the storage's saved file with its hash, if the file equals the bytes `flat`."""
        content_hash = SavedStorages.hashes.get(key)
        if content_hash is None or len(flat) < MIN_COMPARED_BYTES:
            return None
        for folder in (os.path.join(HELPER.directory, 'spool'), HELPER.blobs):
            path = os.path.join(folder, content_hash)
            with contextlib.suppress(OSError, ValueError):
                if not has_content(torch, path, flat):
                    return None
                return map_blob(path, len(flat)), content_hash
        return None


def has_content(torch: Any, path: str, flat: Any) -> bool:
    """Whether the file begins with the bytes of the GPU tensor `flat`."""
    chunk = torch.empty(CHUNK_BYTES, dtype=torch.uint8, device='cpu')
    saved = ctypes.create_string_buffer(CHUNK_BYTES)
    with open(path, 'rb', buffering=0) as file:
        for part in flat.split(CHUNK_BYTES):
            BUDGET.check()
            size = len(part)
            chunk[:size].copy_(part)
            if file.readinto(saved) < size or LIBC.memcmp(
                    saved, ctypes.c_void_p(chunk.data_ptr()), ctypes.c_size_t(size)):
                return False
    return True
