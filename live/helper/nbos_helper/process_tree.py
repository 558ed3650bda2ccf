"""Processes that a cell started in the background (`nohup … &`), and whose parent has ended.

They are no children of the kernel any more, but they end with it. They are found by the kernel's
cgroup or subreaper, or by a variable that they have inherited.
"""

import contextlib
import importlib
import os
import resource
from typing import Any

# Not NBOS_…: those are settings and secrets of the agent, and no kernel may have one.
MARK = 'NOTEBOOKOS_PROCESS'

HAS_PROC = os.path.exists('/proc/self/stat')


class Jobs:
    mark = b''
    # The last two parts of the path of the kernel's cgroup, and the pid that adopts its orphans.
    cgroup = ''
    reaper = 0
    # What the ended children had used at the last search. A job is left by a child that ends.
    usage: tuple = ()
    # Processes that ran before the first cell.
    older: set = set()
    found: list = []


def mark_descendants(tree: dict) -> None:
    Jobs.cgroup = '/'.join(tree.get('cgroup', '').split('/')[-2:])
    Jobs.reaper = tree.get('reaper', 0)
    os.environ[MARK] = os.urandom(8).hex()
    Jobs.mark = f'{MARK}={os.environ[MARK]}\0'.encode()
    Jobs.usage = tuple(resource.getrusage(resource.RUSAGE_CHILDREN))
    with contextlib.suppress(OSError):
        Jobs.older = set(process_ids())


def background_jobs(has_children: bool) -> list:
    """Their process ids. Costs nothing while no child has run."""
    usage = tuple(resource.getrusage(resource.RUSAGE_CHILDREN))
    if Jobs.mark and (Jobs.found or has_children or usage != Jobs.usage):
        Jobs.usage = usage
        now = set(process_ids())
        Jobs.older &= now
        marked = set(filter(is_in_tree, now - Jobs.older))
        Jobs.found = sorted(pid for pid in marked if parent_of(pid) not in marked | {os.getpid()})
    return Jobs.found


def ask_psutil(pid: int, method: str, otherwise: Any) -> Any:
    """For systems without /proc, such as macOS. psutil comes with ipykernel."""
    try:
        return getattr(importlib.import_module('psutil').Process(pid), method)()
    except Exception:
        return otherwise


def process_ids() -> list:
    if not HAS_PROC:
        with contextlib.suppress(ImportError):
            return importlib.import_module('psutil').pids()
        return []
    return [int(entry) for entry in os.listdir('/proc') if entry.isdigit()]


def child_ids(parent: int = 0) -> list:
    """Linux lists them for each thread. Asking every process of a busy host takes much longer."""
    parent = parent or os.getpid()
    if not HAS_PROC:
        return sorted(child.pid for child in ask_psutil(parent, 'children', []))
    found = []
    try:
        for thread in os.listdir(f'/proc/{parent}/task'):
            with open(f'/proc/{parent}/task/{thread}/children') as file:
                found += map(int, file.read().split())
    except OSError:
        return [pid for pid in process_ids() if parent_of(pid) == parent]
    return sorted(found)


def descendants() -> list[int]:
    """The kernel's children and background jobs, and all processes that those have started."""
    children = child_ids()
    found = children + background_jobs(bool(children))
    for pid in found:
        found += (child for child in child_ids(pid) if child not in found)
    return found


def is_in_tree(pid: int) -> bool:
    if Jobs.reaper:
        return parent_of(pid) == Jobs.reaper and not child_has_ended(pid)
    if not Jobs.cgroup:
        return has_mark(pid)
    with contextlib.suppress(OSError), open(f'/proc/{pid}/cgroup') as file:
        return f'/{Jobs.cgroup}/' in file.read().replace('\n', '/') and not child_has_ended(pid)
    return False


def has_mark(pid: int) -> bool:
    if not HAS_PROC:
        return f'{MARK}={ask_psutil(pid, "environ", {}).get(MARK)}\0'.encode() == Jobs.mark
    with contextlib.suppress(OSError), open(f'/proc/{pid}/environ', 'rb') as file:
        return Jobs.mark in file.read()
    return False


def parent_of(pid: int) -> int:
    return int(stat_field(pid, 1) or 0) if HAS_PROC else ask_psutil(pid, 'ppid', 0)


def child_has_ended(pid: int) -> bool:
    if not HAS_PROC:
        return ask_psutil(pid, 'status', 'dead') in ('zombie', 'dead')
    return stat_field(pid, 0) in ('', 'Z', 'X')


def read_command_line(pid: int) -> bytes:
    """Its words, each ended by a zero byte. Raises OSError for a process that is gone."""
    if not HAS_PROC:
        return b''.join(os.fsencode(word) + b'\0' for word in ask_psutil(pid, 'cmdline', []))
    with open(f'/proc/{pid}/cmdline', 'rb') as file:
        return file.read(4096)


def stat_field(pid: int, index: int) -> str:
    """A field of /proc/PID/stat after the name; empty for a process that is gone."""
    try:
        with open(f'/proc/{pid}/stat') as file:
            # The name in parentheses may hold anything, spaces and parentheses too.
            return file.read().rpartition(')')[2].split()[index]
    except (OSError, IndexError):
        return ''
