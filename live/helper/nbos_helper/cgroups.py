"""The limits that cgroups put on this process."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterator
from pathlib import Path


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
        rooms.append(numbers_in(Path(root, 'proc/meminfo'))['MemAvailable:'] * 1024)
    for folder in cgroup_folders('memory', root):
        # The agent raises a user's limit by the GPU memory that it parks.
        if is_parking and folder.name.startswith('nbos-user-'):
            continue
        # Version 2 and version 1 of cgroups. Cached files give way, so they do not count.
        for limit, used in (('memory.max', 'anon'), ('memory.limit_in_bytes', 'total_rss')):
            with contextlib.suppress(OSError, ValueError, KeyError):
                most = int((folder / limit).read_text())
                rooms.append(most - numbers_in(folder / 'memory.stat')[used])
    return min(rooms)


def numbers_in(path: Path) -> dict[str, int]:
    return {line.split()[0]: int(line.split()[1]) for line in path.read_text().splitlines()}
