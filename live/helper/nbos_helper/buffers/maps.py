"""Memory that maps a file: making such maps of blobs, and finding the file behind other memory."""

from __future__ import annotations

import ctypes
import errno
import mmap
import os
import stat
import time
import weakref
from collections.abc import Iterator
from typing import NamedTuple

LIBC = ctypes.CDLL(None, use_errno=True)
LIBC.mmap.restype = ctypes.c_void_p
LIBC.mmap.argtypes = [ctypes.c_void_p, ctypes.c_size_t, *[ctypes.c_int] * 3, ctypes.c_long]
MAP_FIXED = 0x10
READ_WRITE = mmap.PROT_READ | mmap.PROT_WRITE
# tmpfs, ramfs and hugetlbfs: a write through a shared map leaves a file's times as they were.
MEMORY_FILE_SYSTEMS = (0x01021994, 0x858458F6, 0x958458F6)
# Some file systems keep times in whole seconds, so a younger file could change and keep its times.
SETTLED_NS = 1_100_000_000
# Limits on the maps for one sparse file, because a process can have only 65,530.
MAX_EXTENTS = 64
BYTES_AN_EXTENT = 1 << 20
# start -> end of private maps of blob files. Blobs never change, so nobody else writes there.
BLOB_MAPS: dict[int, int] = {}


def map_blob(path: str, size: int) -> mmap.mmap:
    """A private map of the file that keeps no descriptor open. Raises OSError and ValueError.

    Python's own map of a file holds a descriptor, and a process may have as few as 1,024. So the
    file is mapped over an anonymous map, which Python unmaps in the end.
    """
    with open(path, 'rb') as file:
        if os.fstat(file.fileno()).st_size < size:
            raise ValueError(f'it has fewer than {size} bytes')
        content = mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE, prot=READ_WRITE)
        start = ctypes.addressof(ctypes.c_char.from_buffer(content))
        flags = mmap.MAP_PRIVATE | MAP_FIXED
        for at, end in extents_of(file.fileno(), size):
            if LIBC.mmap(start + at, end - at, READ_WRITE, flags, file.fileno(), at) != start + at:
                raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    BLOB_MAPS[start] = start + -(-size // mmap.PAGESIZE) * mmap.PAGESIZE
    weakref.finalize(content, BLOB_MAPS.pop, start, None)
    return content


def extents_of(descriptor: int, size: int) -> Iterator[tuple[int, int]]:
    """The parts of a file to map. Reading a mapped hole would take memory, and space on tmpfs."""
    at = 0
    for _ in range(min(MAX_EXTENTS, size // BYTES_AN_EXTENT)):
        try:
            data = os.lseek(descriptor, at, os.SEEK_DATA)
            end = os.lseek(descriptor, data, os.SEEK_HOLE)
        except OSError as error:
            if error.errno == errno.ENXIO:
                return
            break
        if end >= size or end % mmap.PAGESIZE:
            break
        yield data - data % mmap.PAGESIZE, end
        at = end
    yield at, size


def is_in_blob(address: int, end: int) -> bool:
    if end <= BLOB_MAPS.get(address, 0):
        return True
    return any(start <= address and end <= last for start, last in list(BLOB_MAPS.items()))


class FileStamp(NamedTuple):
    """Equal for as long as nobody writes the file or puts another in its place."""

    path: bytes
    inode: int
    size: int
    modified_ns: int
    changed_ns: int

    @classmethod
    def of(cls, path: bytes, found: os.stat_result) -> FileStamp:
        return cls(path, found.st_ino, found.st_size, found.st_mtime_ns, found.st_ctime_ns)

    def holds(self) -> bool:
        try:
            return self == FileStamp.of(self.path, os.stat(self.path))
        except OSError:
            return False


def stamp_behind(start: int, end: int) -> FileStamp | None:
    """Of the one file that this memory maps privately; None unless a stamp shows every write."""
    found = None
    with open('/proc/self/maps', 'rb') as maps:
        for line in maps:
            first, _, last = line.partition(b' ')[0].partition(b'-')
            if int(last, 16) <= start:
                continue
            _, rights, _, _, *file = line.rstrip(b'\n').split(None, 5)
            if int(first, 16) > start or not rights.endswith(b'p') or found not in (None, file):
                return None
            # Watching a part of a map splits it into several lines.
            found, start = file, int(last, 16)
            if start >= end:
                return stamp_of(file[1], int(file[0])) if len(file) == 2 else None
    return None


def stamp_of(path: bytes, inode: int) -> FileStamp | None:
    try:
        found = os.stat(path)
        is_settled = time.time_ns() - found.st_ctime_ns > SETTLED_NS
        if found.st_ino != inode or not stat.S_ISREG(found.st_mode) or not is_settled:
            return None
        with open(path, 'rb') as file:
            system = (ctypes.c_ulong * 32)()
            if LIBC.fstatfs(file.fileno(), system) != 0 or system[0] in MEMORY_FILE_SYSTEMS:
                return None
            # A write through a shared map changes the file's times only if its page was clean.
            os.fdatasync(file.fileno())
    except OSError:
        return None
    return FileStamp.of(path, found)
