"""Threads, children, tasks and timers. They pin the kernel, and may change any variable.

The services of libraries, which hold nothing of the user's, are listed in support.py.
"""

import asyncio
import itertools
import os
import sys
import threading
import time
from typing import NamedTuple

from ..kernel import HELPER
from ..problems import saving
from ..process_tree import background_jobs, child_has_ended, child_ids, read_command_line
from ..support import SERVICE_PROCESSES, SERVICE_THREADS, VIEWERS

# The packages behind the kernel's own threads and tasks.
SERVICE_THREADS.update(
    'ipykernel IPython zmq tornado jupyter_client debugpy _pydevd_bundle pydevd prompt_toolkit'
    ' nbos_helper ipyparallel'.split()
)
# Threads of the standard library that libraries start, by what they run or are named.
BENIGN_THREADS = frozenset(
    'MainThread IOPub Heartbeat Control IPythonHistorySavingThread QueueFeederThread'
    ' QueueManagerThread ExecutorManagerThread pymp-resource-tracker'.split()
)
SERVICE_PROCESSES.update((b'debugpy', b'pydevd'))
# Linux derives the id of a CPU clock from the id of its thread or process, and one of these.
THREAD_CLOCK, PROCESS_CLOCK = 6, 2


class Activity(NamedTuple):
    subject: str
    state: str = 'running'
    pid: int = 0
    # The name of a program that only shows files, so that no result depends on it.
    viewer: str = ''

    def text(self) -> str:
        return f'{self.subject} is {self.state}'


def activity(idle_workers):
    """Each thing that would be lost when the kernel moves."""
    found = [Activity('a callback of a widget')] if HELPER.comm_messages else []
    with saving('threads and processes'):
        found += live_threads()
        found += live_processes(idle_workers)
        found += pending_tasks()
    return found


class Background:
    """Tells whether the kernel's activity has run, so that a sleeping thread costs no capture."""

    # The result of `progress` at the last look.
    seen: object = None

    @staticmethod
    def look(idle_workers: set) -> list[Activity]:
        """Returns `activity`, and marks all variables as unchecked if any of it has run."""
        found = activity(idle_workers)
        before, Background.seen = Background.seen, object()
        with saving('CPU times of threads'):
            Background.seen = progress(idle_workers) if found else None
        if Background.seen != before:
            HELPER.verified, HELPER.foreign = False, True
        return found


def progress(idle_workers: set) -> object:
    """A value that stays equal only while no thread or child of the user uses the CPU."""
    # Tasks and callbacks run on the kernel's own threads, and so have no clock.
    if sys.platform != 'linux' or HELPER.comm_messages or pending_tasks():
        return object()
    pids = user_processes(idle_workers)
    for pid in pids:
        pids += child_ids(pid)
    clocks = [~pid << 3 | PROCESS_CLOCK for pid in pids]
    try:
        clocks += [~thread.native_id << 3 | THREAD_CLOCK
                   for thread in threading.enumerate() if not is_service_thread(thread)]
        return {clock: time.clock_gettime_ns(clock) for clock in clocks}
    except (OSError, TypeError):
        # A thread or a child has just ended, or has no id yet.
        return object()


def live_threads():
    return [
        Activity(f'thread {thread.name}')
        for thread in threading.enumerate()
        if not is_service_thread(thread) and not is_idle_pool_thread(thread)
    ]


def is_service_thread(thread):
    if thread.name in BENIGN_THREADS or is_service(type(thread).__module__):
        return True
    if loop_of(thread) is not None and loop_of(thread) is script_loop():
        return True
    if isinstance(thread, (threading._MainThread, threading._DummyThread)):
        return True
    target = getattr(thread, '_target', None)
    if target is None:
        return False
    target = getattr(target, 'func', target)
    owner = type(getattr(target, '__self__', None))
    return is_service(getattr(target, '__module__', None)) or is_service(owner.__module__)


def is_service(module: object) -> bool:
    """Whether the module, or a package above it, is in `SERVICE_THREADS`."""
    names = itertools.accumulate(str(module).split('.'), '{}.{}'.format)
    return not SERVICE_THREADS.isdisjoint(names)


def is_loop_service(module: object) -> bool:
    return is_service(module) or str(module).partition('.')[0] in ('asyncio', 'anyio')


def loop_of(thread):
    """The event loop that a thread was started to run, if it was."""
    target = getattr(thread, '_target', None)
    return getattr(target, '__self__', None)


def script_loop():
    """The loop by which %%bash and its like wait for their processes, which count as children."""
    magics = HELPER.shell.magics_manager.registry.get('ScriptMagics')
    return getattr(magics, 'event_loop', None)


def package_of(thing):
    return (getattr(thing, '__module__', None) or '').split('.')[0]


def is_idle_pool_thread(thread):
    """A worker of AnyIO, or a thread of a pool of the standard library that waits for work."""
    target = getattr(thread, '_target', None)
    if 'anyio' in (package_of(type(thread)), package_of(target)):
        return True
    module = getattr(target, '__module__', '')
    if module not in ('concurrent.futures.thread', 'multiprocessing.pool'):
        return False
    return is_waiting(thread, getattr(target, '__name__', ''))


def is_waiting(thread, function):
    """Whether nothing of the user's is on a thread's stack above the pool's own function."""
    frame = sys._current_frames().get(thread.ident)
    while frame is not None:
        if frame.f_code.co_name == function:
            return True
        package = (frame.f_globals.get('__name__') or '').split('.')[0]
        if package not in ('threading', 'queue', 'concurrent', 'multiprocessing', 'selectors'):
            return False
        frame = frame.f_back
    return False


def live_processes(idle_workers):
    return [Activity(f'process {pid} ({command_of(pid)})', pid=pid, viewer=viewer_of(pid))
            for pid in user_processes(idle_workers)]


def viewer_of(pid: int) -> str:
    """Goes by the program, or by the script or module that Python runs."""
    words = [os.path.basename(word) for word in command_line(pid).split(b'\0') if word[:1] != b'-']
    return VIEWERS.get(words[words[0].startswith(b'python') and len(words) > 1], '')


def user_processes(idle_workers):
    """Children and background jobs. Asking for any costs microseconds, naming them more."""
    try:
        # macOS has it only from Python 3.13 on.
        if hasattr(os, 'waitid'):
            os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
        children = child_ids()
    except ChildProcessError:
        children = []
    # One lock of multiprocessing, as tqdm has it, starts a tracker. That never starts a job.
    may_start_jobs = any(b'.resource_tracker' not in command_line(pid) for pid in children)
    return [
        pid for pid in children + background_jobs(may_start_jobs)
        if pid not in idle_workers and not is_benign_child(pid)
    ]


def command_line(pid):
    """A process that is just starting has no command line yet, so this waits up to 50 ms."""
    deadline = time.monotonic() + 0.05
    while True:
        try:
            command = read_command_line(pid)
        except OSError:
            return b''
        if command or child_has_ended(pid) or time.monotonic() > deadline:
            return command
        time.sleep(0.001)


def command_of(pid: int) -> str:
    """Without the directories of the program and its script, which can fill the whole text."""
    words = command_line(pid).decode(errors='replace').split('\0')
    script = next((at for at, word in enumerate(words) if at and word[:1] != '-'), 0)
    command = ' '.join(os.path.basename(word) if at in (0, script) and os.path.isfile(word)
                       else word for at, word in enumerate(words)).strip()
    return command if len(command) <= 60 else command[:60] + '...'


def is_benign_child(pid):
    """Whether the child has ended, or is a service of a library."""
    command = command_line(pid)
    return child_has_ended(pid) or any(mark in command for mark in SERVICE_PROCESSES)


def pending_tasks():
    """asyncio tasks and timers of the user in the kernel's loop, and in those of its subshells."""
    found = []
    for loop in {running_loop(), *HELPER.comm_loops}:
        if loop is None or not loop.is_running():
            continue
        for task in asyncio.all_tasks(loop):
            if not is_own_frame(getattr(task.get_coro(), 'cr_frame', None)):
                found.append(Activity(f'asyncio task {task.get_name()}', 'pending'))
        for handle in timers_of(loop):
            if not handle.cancelled() and not is_own_callback(callback_of(handle)):
                found.append(Activity('an asyncio timer', 'pending'))
    return found


def timers_of(loop: object) -> list:
    return getattr(loop, '_scheduled', [])


def callback_of(handle):
    """What a timer will call, without the wrappers that Tornado puts around it."""
    callback = getattr(handle, '_callback', None)
    if getattr(callback, '__qualname__', '') == 'IOLoop._run_callback':
        callback = getattr(handle._args[0], 'func', handle._args[0])
    if getattr(callback, '__qualname__', '') == 'PeriodicCallback._run':
        return callback.__self__.callback
    return callback


def running_loop():
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


def is_own_frame(frame):
    if frame is None:
        return True
    return is_loop_service(frame.f_globals.get('__name__'))


def is_own_callback(callback):
    callback = getattr(callback, 'func', callback)
    owner = getattr(callback, '__self__', None)
    if owner is not None and package_of(type(owner)) in ('_asyncio', 'asyncio'):
        # The wake-up of a sleeping task, which `pending_tasks` lists already.
        return True
    return is_loop_service(getattr(callback, '__module__', None))
