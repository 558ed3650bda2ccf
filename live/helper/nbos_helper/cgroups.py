"""The limits that cgroups put on this process."""

from __future__ import annotations

import contextlib
import mmap
import sys
from collections.abc import Iterator
from pathlib import Path

# The limits of cgroups of version 2 and 1, and what counts against them. Cached files give way.
MEMORY_LIMITS = (
    ('memory.max', ('anon', 'shmem')),
    ('memory.high', ('anon', 'shmem')),
    ('memory.limit_in_bytes', ('total_rss', 'total_shmem')),
)
NO_LIMIT = 1 << 62


def cgroup_folders(controller: str, root: str = '/') -> Iterator[Path]:
    """The process's cgroup and its ancestors. A container sees only the last, which is its own."""
    with contextlib.suppress(OSError):
        for line in Path(root, 'proc/self/cgroup').read_text().splitlines():
            _, name, path = line.split(':', 2)
            if name in ('', controller):
                own = Path(path.lstrip('/'))
                yield from (Path(root, 'sys/fs/cgroup', name, each) for each in (own, *own.parents))


def host_room(root: str = '/', *, is_parking: bool = False) -> int:
    """Bytes of memory that this process can still take, of its machine and of its cgroups."""
    rooms = [sys.maxsize]
    with contextlib.suppress(OSError, KeyError):
        rooms.append(numbers_in(Path(root, 'proc/meminfo'))['MemAvailable:'] * 1024
                     + zfs_cache_bytes(root))
    for folder in cgroup_folders('memory', root):
        # The agent raises a user's limit by the GPU memory that it parks.
        if is_parking and folder.name.startswith('nbos-user-'):
            continue
        for limit, used in MEMORY_LIMITS:
            with contextlib.suppress(OSError, ValueError):
                most = int((folder / limit).read_text())
                if most < NO_LIMIT:
                    numbers = numbers_in(folder / 'memory.stat')
                    rooms.append(most - sum(numbers.get(name, 0) for name in used))
    return max(0, min(rooms))


def private_bytes(process: int | str) -> int:
    """The memory of a process without mapped files, or 0 if that cannot be read."""
    with contextlib.suppress(OSError):
        _, resident, shared, *_ = Path(f'/proc/{process}/statm').read_text().split()
        return (int(resident) - int(shared)) * mmap.PAGESIZE
    return 0


def zfs_cache_bytes(root: str) -> int:
    """The part of its cache that ZFS gives up on demand. `MemAvailable` leaves it out."""
    with contextlib.suppress(OSError, ValueError, KeyError):
        lines = Path(root, 'proc/spl/kstat/zfs/arcstats').read_text().splitlines()
        values = {words[0]: words[-1] for words in map(str.split, lines) if words}
        return max(0, int(values['size']) - int(values['c_min']))
    return 0


def numbers_in(path: Path) -> dict[str, int]:
    return {line.split()[0]: int(line.split()[1]) for line in path.read_text().splitlines()}
