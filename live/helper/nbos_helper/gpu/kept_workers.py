"""Keeps the processes that libraries reuse from giving new workers the GPUs of an earlier cell."""

from __future__ import annotations

import contextlib
import os
from typing import Any

from ..naming import loaded
from ..problems import noting
from .checkpointer import read
from .numbering import LEASED

# A key added to the stored arguments of joblib's executor, so that the next call replaces it.
OUTDATED = 'nbos: other GPUs'
# The fork servers that were replaced. Each ends with the last of its workers.
RETIRED: set[int] = set()


def follow_lease() -> None:
    """Call when a cell gets its GPUs. Work in progress goes on undisturbed."""
    with noting('workers that a library has kept may see the GPUs of an earlier cell'):
        if module := loaded('multiprocessing.forkserver'):
            replace_fork_server(module._forkserver)
        if module := loaded('joblib.externals.loky.reusable_executor'):
            arguments = getattr(loaded('joblib.executor'), '_executor_args', None)
            outdate_joblib(module._executor, arguments)


def has_other_gpus(pid: int) -> bool:
    entries = read(f'/proc/{pid}/environ').decode(errors='replace').split('\0')
    given = [each for each in entries if each.startswith(f'{LEASED}=')]
    return given not in ([], [f'{LEASED}={os.environ.get(LEASED)}'])


def replace_fork_server(server: Any) -> None:
    """Retires a fork server that has other GPUs, because its workers inherit its environment."""
    for pid in list(RETIRED):
        with contextlib.suppress(ChildProcessError):
            if os.waitpid(pid, os.WNOHANG)[0] == 0:
                continue
        RETIRED.remove(pid)
    with server._lock:
        if server._forkserver_pid is None or not has_other_gpus(server._forkserver_pid):
            return
        RETIRED.add(server._forkserver_pid)
        os.close(server._forkserver_alive_fd)
        server._forkserver_pid = server._forkserver_alive_fd = server._forkserver_address = None


def outdate_joblib(executor: Any, arguments: dict | None) -> None:
    """joblib replaces its workers at the next call if the arguments of that call are new."""
    if executor is None or not arguments:
        return
    arguments.pop(OUTDATED, None)
    if any(map(has_other_gpus, list(executor._processes or ()))):
        arguments[OUTDATED] = True
