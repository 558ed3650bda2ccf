"""Locks, queues, files, ended threads and tasks: nothing runs with them, so they are made again.

Each function takes one object and gives its reduction as `__reduce__` does, or None when something
still runs with the object, waits for it, or could not be told.
"""

import contextlib
import contextvars
import copyreg
import gc
import os
import stat
import sys
import threading
from typing import Any

from ..buffers.memory import PICKLE_PROTOCOL
from ..file_identity import ASTRAY, DELETED, identity_at, is_at_its_name
from ..naming import full_name
from ..wire import (
    ended_future, ended_generator, idle_pool, make_bare, make_context_variable, make_local,
    make_lock, make_thread, open_again, set_context_variable, set_loose, set_plain,
)
from ..wire.files import is_write_only
from ..wire.idle import THREAD_STATE
from .addresses import Named
from .sqlite import cursor_again, database_again, written_database

# A text file up to this size is read to find the place in it.
TEXT_BYTES = 16 * 1024 * 1024
# A file that is open for writing is not emptied when it is opened again.
MODES = {'w': 'r+', 'x': 'r+', 'w+': 'r+', 'x+': 'r+', 'wb': 'rb+', 'xb': 'rb+', 'wb+': 'rb+',
         'xb+': 'rb+'}


def lock_again(lock):
    return make_lock, ('Lock', lock.locked())


def owned_lock_again(lock):
    return make_lock, ('RLock', lock._is_owned())


def local_again(local: Any) -> 'tuple | None':
    """Saves the main thread's data. Other threads run a subclass's `__init__` at first use."""
    cls = type(local)
    if threading.current_thread() is not threading.main_thread():
        return None
    if cls is threading.local:
        return make_local, (), dict(vars(local)), None, None, set_plain
    if cls.__new__ is not threading.local.__new__ or any(
            vars(base).get('__slots__') for base in cls.__mro__):
        return None
    # Only the garbage collector shows the constructor's arguments and the data of each thread.
    parts = gc.get_referents(local)
    [arguments] = [each for each in parts if type(each) is tuple]
    *keywords, of_threads = [each for each in parts if type(each) is dict]
    if len(of_threads) != 1 or vars(local) is not next(iter(of_threads.values())):
        return None
    made = (cls, arguments, keywords[-1] if keywords else {})
    return copyreg.__newobj_ex__, made, dict(vars(local)), None, None, set_plain


def as_it_is(obj):
    """A class of Python around locks and plain data."""
    return obj.__reduce_ex__(PICKLE_PROTOCOL)


def future_again(future):
    return as_it_is(future) if future.done() else None


def archive_again(archive: Any) -> 'tuple | None':
    """An archive that is only read, as by `numpy.load`, is its index and an open file."""
    return as_it_is(archive) if archive.mode == 'r' else None


def thread_again(thread):
    """One that has ended, or was never started, with what its class keeps in it."""
    if thread.is_alive():
        return None
    has_run = thread.ident is not None
    state = {key: value for key, value in vars(thread).items() if key not in THREAD_STATE}
    work = None
    if not has_run:
        work = tuple(vars(thread).get(key) for key in ('_target', '_args', '_kwargs'))
    made = (type(thread), thread.name, thread.daemon, work, has_run)
    return make_thread, made, state, None, None, set_plain


def pool_again(pool):
    if full_name(type(pool)) != 'concurrent.futures.thread.ThreadPoolExecutor':
        return None
    if not pool._work_queue.empty() and not pool._shutdown:
        return None
    if sys.version_info >= (3, 14):
        context = pool._create_worker_context()
        start = context.initializer, context.initargs
    else:
        start = pool._initializer, pool._initargs
    return idle_pool, (pool._max_workers, *start, pool._shutdown)


def ended_task(task):
    """What failed stays: asking for its error would keep the loop from telling of it."""
    if not task.done() or task.cancelled() or task._exception is not None:
        return None
    return ended_future, (task.result(),)


def loose_part(part):
    """A lock, event or queue of asyncio, when nobody waits for it."""
    state = {key: value for key, value in vars(part).items() if key != '_loop'}
    if any(state.get(key) for key in ('_waiters', '_getters', '_putters')):
        return None
    return make_bare, (type(part),), state, None, None, set_loose


def context_variable_again(variable):
    """With its value in the context of cells."""
    missing = default = object()
    with contextlib.suppress(LookupError):
        default = contextvars.Context().run(variable.get)
    value = contextvars.copy_context().get(variable, missing)
    made = (variable.name, {} if default is missing else {'default': default})
    state = None if value is missing else (value,)
    return make_context_variable, made, state, None, None, set_context_variable


def generator_again(generator):
    is_over = generator.gi_frame is None
    return (ended_generator, (generator.__name__, generator.__qualname__)) if is_over else None


def file_again(file):
    """A regular file: opened again by the same name, at the same place."""
    with contextlib.suppress(OSError, ValueError):
        name, is_text = file.name, full_name(type(file)) == '_io.TextIOWrapper'
        raw = file.buffer if is_text else file
        raw = getattr(raw, 'raw', raw)
        if full_name(type(raw)) != '_io.FileIO' or not isinstance(name, (str, os.PathLike)):
            return None
        status = os.fstat(file.fileno())
        if not stat.S_ISREG(status.st_mode):
            return None
        # Nobody can read what is written to a deleted log, so no file is needed to save it.
        is_lost = status.st_nlink == 0 and is_write_only(file.mode)
        if not is_lost and not is_at_its_name(file):
            ASTRAY.add(file)
            return None
        if file.writable():
            file.flush()
        mode, options = file.mode, {}
        if is_text:
            options = {'encoding': file.encoding, 'errors': file.errors,
                       'buffering': 1 if file.line_buffering else -1}
            if not goes_on_in_text(file, name, status.st_size):
                return None
        elif raw is file:
            options = {'buffering': 0}
        return open_again, (name, mode, MODES.get(mode, mode), file.tell(), options)
    return None


def goes_on_in_text(file, name, size):
    """Whether the place in a text is known. After `next(file)` the file does not tell it."""
    # `readable()` would not do: a restored file of mode `w` was opened with `r+`.
    if is_write_only(file.mode):
        return True
    if size > TEXT_BYTES:
        return False
    with open(name, 'rb') as again:
        content = again.read()
    if b'\r' in content:
        # Nobody can tell how the file was told to treat these.
        return False
    with contextlib.suppress(OSError):
        file.tell()
        return True
    whole, rest = content.decode(file.encoding, file.errors), file.read()
    file.seek(0)
    file.read(len(whole) - len(rest))
    return True


# By name of a class in the MRO.
AGAIN = {
    '_thread.lock': lock_again,
    '_thread.RLock': owned_lock_again,
    '_thread._local': local_again,
    'threading._RLock': as_it_is,
    'threading.Condition': as_it_is,
    'threading.Event': as_it_is,
    'threading.Semaphore': as_it_is,
    'threading.Barrier': as_it_is,
    'threading.Thread': thread_again,
    'zipfile.ZipFile': archive_again,
    'queue.Queue': as_it_is,
    'concurrent.futures._base.Future': future_again,
    'concurrent.futures._base.Executor': pool_again,
    '_asyncio.Future': ended_task,
    '_asyncio.Task': ended_task,
    'asyncio.locks.Lock': loose_part,
    'asyncio.locks.Event': loose_part,
    'asyncio.locks.Condition': loose_part,
    'asyncio.locks.Semaphore': loose_part,
    'asyncio.queues.Queue': loose_part,
    full_name(contextvars.ContextVar): context_variable_again,
    'sqlite3.Connection': database_again,
    'sqlite3.Cursor': cursor_again,
    'builtins.generator': generator_again,
    '_io.TextIOWrapper': file_again,
    '_io.BufferedReader': file_again,
    '_io.BufferedWriter': file_again,
    '_io.BufferedRandom': file_again,
    '_io.FileIO': file_again,
}


def made_again(obj):
    """The reduction of an object with which nothing runs; None when it stays in its process."""
    for base in type(obj).__mro__:
        again = AGAIN.get(full_name(base))
        if again is not None:
            try:
                return again(obj)
            except Exception:
                return None
    return None


def note_file(findings: Any, obj: Any, reduction: tuple) -> None:
    """Notes the file that a result of `made_again` opens, and what its copy will lack."""
    make, arguments = reduction[:2]
    if Named.total_changes and full_name(type(obj)) == 'sqlite3.Connection' and obj.total_changes:
        findings.remarks.append('a count of total_changes, which starts at 0 in a new process')
    is_file = make is open_again
    path = os.fsdecode(arguments[0]) if is_file else written_database(reduction)
    if not path:
        return
    is_deleted = is_file and os.fstat(obj.fileno()).st_nlink == 0
    findings.files[path] = DELETED if is_deleted else identity_at(path) or DELETED
    if not is_deleted and (not is_file or arguments[1].strip('bt') != 'r'):
        findings.writes.add(path)
