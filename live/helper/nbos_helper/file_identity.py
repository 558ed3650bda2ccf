"""Tells whether a path still leads to the file that a saved value had open or mapped."""

from __future__ import annotations

import contextlib
import ctypes
import os
import struct
import weakref
from typing import Any

# (inode, time of creation or 0, size, time of the last write), with times in nanoseconds. A deleted
# file's inode is often given to the next file, so the inode alone is not enough.
FileIdentity = tuple
# The identity of a file that was already deleted when its file object was saved.
DELETED: FileIdentity = ()
STATX = getattr(ctypes.CDLL(None), 'statx', None)
AT_FDCWD = -100
STATX_BTIME, STATX_BTIME_OFFSET, STATX_BYTES = 0x800, 80, 256
SECOND_NS = 10**9
# Tools that keep the times of a copied file round them by less than this, or cut them to seconds.
ROUNDING_NS = 10**6
# id of an object that maps a file → that file's identity when the object was first seen.
MAPPED: dict[int, FileIdentity | None] = {}
# Open files that were not saved, because their name no longer led to them.
ASTRAY: weakref.WeakSet[Any] = weakref.WeakSet()


def created_ns(path: str, status: os.stat_result) -> int:
    if STATX is None:
        return int(getattr(status, 'st_birthtime', 0) * SECOND_NS)
    answer = ctypes.create_string_buffer(STATX_BYTES)
    failed = STATX(AT_FDCWD, os.fsencode(path), 0, STATX_BTIME, answer)
    if failed or not struct.unpack_from('I', answer)[0] & STATX_BTIME:
        return 0
    seconds, nanoseconds = struct.unpack_from('qI', answer, STATX_BTIME_OFFSET)
    return seconds * SECOND_NS + nanoseconds


def identity_at(path: str) -> FileIdentity | None:
    """None if there is no file."""
    with contextlib.suppress(OSError, ValueError):
        status = os.stat(path)
        return status.st_ino, created_ns(path, status), status.st_size, status.st_mtime_ns
    return None


def is_same_file(saved: FileIdentity | None, found: FileIdentity | None) -> bool:
    """True for the same file, also after writes, and for an exact copy, as from a backup."""
    if not saved or not found:
        return False
    if saved[0] == found[0] and (saved[1] == found[1] or 0 in (saved[1], found[1])):
        return True
    return saved[2] == found[2] and (
        abs(saved[3] - found[3]) < ROUNDING_NS or found[3] == saved[3] // SECOND_NS * SECOND_NS)


def identity_of_mapped(holder: Any, path: str) -> FileIdentity | None:
    """The identity of the file at `path`, or None if `holder` maps another one."""
    found = identity_at(path)
    if id(holder) not in MAPPED:
        MAPPED[id(holder)] = found
        weakref.finalize(holder, MAPPED.pop, id(holder), None)
    return found if is_same_file(MAPPED[id(holder)], found) else None


def is_at_its_name(file: Any) -> bool:
    with contextlib.suppress(OSError, ValueError):
        return os.path.samestat(os.fstat(file.fileno()), os.stat(file.name))
    return False


def has_file_returned() -> bool:
    """Whether a file in `ASTRAY` is back at its path. Removes such files from `ASTRAY`."""
    returned = [file for file in ASTRAY if is_at_its_name(file)]
    ASTRAY.difference_update(returned)
    return bool(returned)


def changed_files(files: dict[str, FileIdentity]) -> dict[str, str]:
    """Each path that no longer leads to its file → `deleted` or `replaced`."""
    found = {path: identity_at(path) for path, saved in files.items() if saved != DELETED}
    return {path: 'replaced' if now else 'deleted' for path, now in found.items()
            if not is_same_file(files[path], now)}
