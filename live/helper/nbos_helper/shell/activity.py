"""What lives in the process besides objects: threads, children, tasks, timers. It pins the kernel.

Ordinary libraries leave threads and children behind that hold nothing of the user's: the lists
below name them, and each is tested.
"""

import asyncio
import os
import socket
import sys
import threading
import time
import types

from ..kernel import HELPER
from ..namespace.units import is_output
from ..pickling.tensors import LIVE_GRAPH
from ..process_tree import background_jobs, child_has_ended, child_ids, read_command_line
from ..wire import Placeholder

# Packages whose threads and tasks are the kernel's own or do no work on the user's objects.
BENIGN_PACKAGES = frozenset(
    'ipykernel IPython zmq tornado jupyter_client debugpy _pydevd_bundle pydevd anyio'
    ' prompt_toolkit nbos_helper tqdm joblib loky matplotlib tensorboard tensorboardX'
    ' ipyparallel'.split()
)
# Threads of the standard library that libraries start, by what they run or are named.
BENIGN_THREADS = frozenset(
    'MainThread IOPub Heartbeat Control IPythonHistorySavingThread QueueFeederThread'
    ' QueueManagerThread ExecutorManagerThread pymp-resource-tracker'.split()
)
# In a child's command line: helpers of multiprocessing and loky, which hold no state of their own.
BENIGN_CHILDREN = (
    b'multiprocessing.resource_tracker', b'joblib.externals.loky', b'loky.backend',
    b'semaphore_tracker', b'debugpy', b'pydevd', b'multiprocessing.forkserver',
)
# How the reasons begin of what stays behind without keeping a kernel where it is: who needs it
# makes it again, or the user was told that it is too large.
NOT_PINNING = (
    'lock', 'condition variable', 'threading event', 'semaphore', 'barrier', 'thread-local',
    'context', 'TLS context', 'stack frame', 'traceback', 'output stream', 'part of the event loop',
    'poll object', 'selector', 'comm', 'memoryview', 'class ',
    'the state of this kernel', 'object of type PyCapsule', 'part of NotebookOS',
)


def activity(idle_workers):
    """One sentence for each thing that would be lost when the kernel moves."""
    found = ['a callback of a widget is running'] if HELPER.comm_messages else []
    for look in (live_threads, lambda: live_processes(idle_workers), pending_tasks):
        try:
            found += look()
        except Exception as error:
            HELPER.kernel.log.debug('nbos: %s: %s', look.__name__, error)
    return found


def live_threads():
    return [
        'thread %s is running' % thread.name
        for thread in threading.enumerate()
        if not is_benign_thread(thread)
    ]


def is_benign_thread(thread):
    if thread.name in BENIGN_THREADS or package_of(type(thread)) in BENIGN_PACKAGES:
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
    if package_of(target) in BENIGN_PACKAGES or package_of(owner) in BENIGN_PACKAGES:
        return True
    # A data loader's thread for pinned memory waits for its workers.
    is_of_loader = getattr(target, '__name__', '') == '_pin_memory_loop'
    return is_of_loader or is_idle_pool_thread(thread, target)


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


def is_idle_pool_thread(thread, target):
    """A thread of concurrent.futures or multiprocessing.pool that waits for work."""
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
    pids = user_processes(idle_workers)
    return ['process %d (%s) is running' % (pid, command_of(pid)) for pid in pids]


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
    """Waits, 50 ms at most, for one that is just being started: until then it has none."""
    deadline = time.monotonic() + 0.05
    while True:
        try:
            command = read_command_line(pid)
        except OSError:
            return b''
        if command or child_has_ended(pid) or time.monotonic() > deadline:
            return command
        time.sleep(0.001)


def command_of(pid):
    command = command_line(pid).replace(b'\0', b' ').decode(errors='replace').strip()
    return command if len(command) <= 60 else command[:60] + '...'


def is_benign_child(pid):
    """Helpers of libraries, and what has ended."""
    command = command_line(pid)
    return child_has_ended(pid) or any(mark in command for mark in BENIGN_CHILDREN)


def pending_tasks():
    """asyncio tasks and timers of the user in the kernel's loop, and in those of its subshells."""
    found = []
    for loop in {running_loop(), *HELPER.comm_loops}:
        if loop is None or not loop.is_running():
            continue
        for task in asyncio.all_tasks(loop):
            if not is_own_frame(getattr(task.get_coro(), 'cr_frame', None)):
                found.append('asyncio task %s is pending' % task.get_name())
        for handle in getattr(loop, '_scheduled', ()):
            if not handle.cancelled() and not is_own_callback(callback_of(handle)):
                found.append('an asyncio timer is pending')
    return found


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
    return (frame.f_globals.get('__name__') or '').split('.')[0] in BENIGN_PACKAGES | {'asyncio'}


def is_own_callback(callback):
    callback = getattr(callback, 'func', callback)
    owner = getattr(callback, '__self__', None)
    if owner is not None and package_of(type(owner)) in ('_asyncio', 'asyncio'):
        # The wake-up of a sleeping task, which is told on its own.
        return True
    return package_of(callback) in BENIGN_PACKAGES | {'asyncio'}


def pins(unreplicated):
    """The pins, as (kind, reason), of variables that a move would lose and that have not ended.

    What an earlier move has left behind already keeps nothing here.
    """
    user_ns = HELPER.shell.user_ns
    return [
        ('graph' if entry['reason'] == LIVE_GRAPH else 'value',
         '%s: %s' % (entry['name'], entry['reason']))
        for entry in unreplicated
        if entry['name'] not in HELPER.excluded
        and any(not part.startswith(NOT_PINNING) for part in entry['reason'].split('; '))
        and not entry.get('isGone')
        and not has_ended(user_ns.get(entry['name']))
    ]


def open_controls():
    """A slider or button works only in this process, also when no variable holds it.

    Controls are the widgets that can be disabled: a progress bar is none.
    """
    module = sys.modules.get('ipywidgets.widgets.widget')
    for widget in list(getattr(module, '_instances', {}).values()):
        if getattr(widget, 'disabled', None) is False:
            return ['a widget (%s) is open' % type(widget).__name__]
    return []


def mark_gone(unreplicated):
    """Marks the names that need not keep a kernel awake. A finished task still has its result."""
    user_ns = HELPER.shell.user_ns
    for entry in unreplicated:
        value = user_ns.get(entry['name'])
        is_absent = entry['name'] in HELPER.excluded and entry['name'] not in user_ns
        can_end = type(value) in (threading.Thread, socket.socket)
        if (is_absent or is_output(entry['name']) or type(value) is Placeholder
                or (can_end and has_ended(value))):
            entry['isGone'] = True


def has_ended(thing):
    """Whether a thread, process, file, socket or task has nothing left to lose."""
    try:
        if isinstance(thing, threading.Thread):
            return not thing.is_alive()
        if isinstance(thing, types.CoroutineType):
            return thing.cr_frame is None
        if getattr(thing, '_state', '') in ('CLOSE', 'TERMINATE'):
            # a pool of processes
            return True
        for attribute, ended in (('returncode', is_number), ('closed', is_true),
                                 ('_closed', is_true), ('_shutdown', is_true)):
            if attribute in dir(type(thing)) or attribute in getattr(thing, '__dict__', ()):
                return ended(getattr(thing, attribute))
        return isinstance(thing, asyncio.Future) and thing.done()
    except Exception:
        return False


def is_number(value):
    return isinstance(value, int)


def is_true(value):
    return value is True
