"""Decides whether the last check of all variables still holds after plain cells.

A plain cell (see plain_code.py) changes only the names that its own record covers. But other code
may run around it or beside it: a hook, a finalizer, or a thread that `threading` does not know.
In doubt, the next pause checks all variables.
"""

from __future__ import annotations

import builtins
import contextlib
import gc
import os
import re
import signal
import sys
import threading
import time
from collections.abc import Iterator

from ..kernel import HELPER
from ..need.check import UNCALLED_PLACES, is_debugging, patches, rewrites_cells, users_code
from ..need.source import is_kernels
from ..plain_code import is_plain_cell
from ..process.executor_only import get_handler
from ..process.figures import figure_managers
from ..process.libraries import is_users
from ..support import PLACES
from ..wire import STREAMS
from .activity import THREAD_CLOCK, is_service_thread

# Python cannot list audit hooks or a loop's readers, and a signal handler may have removed itself.
UNLISTED_HOOKS = re.compile(r'addaudithook|asyncio|\bawait\b|ioloop|\bsignal\.signal\b', re.I)
# A value that cannot be saved, such as a socket or a widget, may have callbacks of its own.
LIVE_PINS = frozenset(('value', 'widget'))
SHARED_DATA = re.compile(
    rb' r[w-]-s \S+ \S+ \d+ +(?! |/dev/(nvidia|dri/|shm/sem\.)|.*/gconv/|.*/locale/)')
MONITORING_TOOLS = range(6)
# The CUDA driver's threads wake up several times a second. A cell's end waits for their work.
DRIVER_THREADS = b'cuda'


class PlainCells:
    """What may have run since the last check of all variables. The only instance is `PLAIN`."""

    def __init__(self) -> None:
        # Whether the running cell is plain, and no hook runs with it.
        self.is_running = False
        # Whether plain cells have run since the last check. Only a pause may skip the next one.
        self.have_run = False
        # The threads that ran before the first cell, such as those of ZeroMQ.
        self.first_threads: set[int] = set()
        self.has_unlisted_hooks = False
        # The result of `has_hooks`, or None if other code has run since.
        self.has_hooks: bool | None = None
        # The result of `hidden_work` when the last check began, or None if other code has run.
        self.work: tuple | None = None

    def start(self) -> None:
        self.first_threads = thread_ids()

    def forget(self) -> None:
        """Call whenever other code than a plain cell runs."""
        self.is_running, self.has_hooks, self.work = False, None, None

    def begin_cell(self, code: str, may_be_plain: bool) -> None:
        shell = HELPER.shell
        self.has_unlisted_hooks |= UNLISTED_HOOKS.search(code) is not None
        self.is_running = False
        # An error only costs time: the cell then counts as any other.
        with contextlib.suppress(Exception):
            if (may_be_plain and not (HELPER.foreign or self.has_unlisted_hooks)
                    and is_plain_cell(code, shell.user_ns, shell.cache_size)):
                self.has_hooks = has_hooks() if self.has_hooks is None else self.has_hooks
                self.is_running = not self.has_hooks
        if self.is_running:
            self.have_run = True
        else:
            self.forget()

    def begin_check(self) -> None:
        """Call before all variables are checked."""
        self.forget()
        # Each large check sets off a young collection. After this one, none finds a user's object.
        if has_young_generation():
            gc.collect(0)
        self.have_run, self.work = False, self.hidden_work()

    def keep_check(self) -> bool:
        """Whether only plain cells have run since the last check of all variables."""
        return self.work is not None and self.work == self.hidden_work()

    def hidden_work(self) -> tuple | None:
        """A value that changes when a finalizer or a thread may have run. None if unknown."""
        services = {each.native_id for each in threading.enumerate()
                    if is_service_thread(each) and not each.name.startswith('Dummy')}
        try:
            clocks = {each: time.clock_gettime_ns(~each << 3 | THREAD_CLOCK)
                      for each in thread_ids() - self.first_threads - services
                      if not is_driver_thread(each)}
        except OSError:
            return None
        return (risky_collections(), clocks) if self.first_threads else None


def has_young_generation() -> bool:
    return gc.isenabled() and 't' not in sys.abiflags


def risky_collections() -> int:
    """Counts the garbage collections that may have called a finalizer or callback of the user."""
    stats = gc.get_stats()[1:] if has_young_generation() and not gc.callbacks else gc.get_stats()
    return sum(each['collections'] for each in stats)


def thread_ids() -> set[int]:
    """Includes native threads. Empty on other systems than Linux."""
    try:
        return set(map(int, os.listdir('/proc/self/task')))
    except OSError:
        return set()


def is_driver_thread(thread: int) -> bool:
    with open(f'/proc/self/task/{thread}/comm', 'rb', buffering=0) as name:
        return name.read(len(DRIVER_THREADS)) == DRIVER_THREADS


def has_hooks() -> bool:
    """Whether running any cell, or waiting for one, may call other code or change a variable."""
    events = (each for hooked in HELPER.shell.events.callbacks.values() for each in hooked)
    monitoring = getattr(sys, 'monitoring', None)
    return bool(
        rewrites_cells() or is_debugging() or not all(map(is_kernels, events))
        or sys.gettrace() or sys.getprofile()
        or monitoring and any(map(monitoring.get_tool, MONITORING_TOOLS))
        or HELPER.kernel.eventloop or figure_managers()
        or any(getattr(sys, name) is not STREAMS[name] for name in ('stdout', 'stderr'))
        or any(pin.kind in LIVE_PINS for pin in HELPER.pins)
        or maps_shared_memory() or any(True for _ in users_hooks()))


def maps_shared_memory() -> bool:
    """Whether another process may write into a variable. Semaphores and devices hold no values."""
    with open('/proc/self/maps', 'rb') as maps:
        return SHARED_DATA.search(maps.read()) is not None


def users_hooks() -> Iterator[object]:
    """The code of the user that Python, IPython or a library holds."""
    # Reading the other places can take ten milliseconds beside a large library.
    for name in PLACES.keys() - UNCALLED_PLACES:
        yield from users_code(list((PLACES[name].take() or {}).values()))
    for _, value in patches(lambda module: True):
        yield from filter(callable, value if type(value) is list else [value])
    shell = HELPER.shell
    owners = (builtins, sys, sys.stdout, sys.stderr, shell, shell.displayhook, HELPER.kernel)
    held = [each for owner in owners for each in list(vars(owner).values())]
    held += map(get_handler, range(1, signal.NSIG))
    yield from filter(is_users, filter(callable, held))


PLAIN = PlainCells()
