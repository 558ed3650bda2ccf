"""Objects that live in their process only, and what users know them as."""

import contextvars
import enum
import io
import operator
import os
import sys
from typing import Any

from .calls import Call
from .idle_parts import made_again, note_file
from .sqlite import database_obstacle
from ..loss import rerun_advice
from ..naming import full_name, type_name
from ..origins import cell_of_iterator
from ..support import entry_for
from ..wire import STREAMS, Placeholder, closed_file, set_plain, standard_stream
from ..wire.placeholders import LEFT_OVER

WIDGET = 'widget'
LOADER_ITERATOR = 'data loader iterator'


def of_file(file):
    name = getattr(file, 'name', None)
    return 'open file' if name is None else f'open file {name!r}'


def of_database(connection: Any) -> str:
    try:
        return f'database connection {database_obstacle(connection)}'.strip()
    except sys.modules['sqlite3'].Error:
        return 'database connection that cannot be queried'


# Classes whose instances live in their process only, as `module.qualname` of a class in the MRO;
# with what to call them.
REFUSED = {
    'builtins.generator': 'generator',
    'builtins.coroutine': 'coroutine',
    'builtins.async_generator': 'asynchronous generator',
    'builtins.frame': 'stack frame',
    'builtins.traceback': 'traceback',
    '_thread.lock': 'lock',
    '_thread.RLock': 'lock',
    '_thread._local': 'thread-local data',
    'threading.Thread': 'thread',
    'threading.Condition': 'condition variable',
    'threading.Event': 'threading event',
    'threading.Semaphore': 'semaphore',
    'threading.Barrier': 'barrier',
    'threading._RLock': 'lock',
    '_io.TextIOWrapper': of_file,
    '_io.BufferedReader': of_file,
    '_io.BufferedWriter': of_file,
    '_io.BufferedRandom': of_file,
    '_io.BufferedRWPair': 'pipe',
    '_io.FileIO': of_file,
    'tempfile._TemporaryFileWrapper': of_file,
    'tempfile.TemporaryDirectory': 'temporary directory',
    'zipfile.ZipFile': 'open archive',
    'tarfile.TarFile': 'open archive',
    'gzip.GzipFile': of_file,
    'h5py._hl.files.File': of_file,
    'ipykernel.iostream.OutStream': 'output stream',
    '_socket.socket': 'socket',
    '_ssl._SSLContext': 'TLS context',
    'mmap.mmap': 'memory map',
    're.Scanner': 'search that goes on',
    '_sre.SRE_Scanner': 'search that goes on',
    'subprocess.Popen': 'child process',
    'sqlite3.Connection': of_database,
    'sqlite3.Cursor': 'database cursor',
    # Standbys would run it whenever they get a newer value.
    'weakref.finalize': 'finalizer',
    'queue.Queue': 'queue',
    '_queue.SimpleQueue': 'queue',
    '_asyncio.Task': 'asynchronous task',
    '_asyncio.Future': 'asynchronous future',
    'concurrent.futures._base.Executor': 'executor',
    'concurrent.futures._base.Future': 'future',
    'multiprocessing.process.BaseProcess': 'child process',
    'multiprocessing.pool.Pool': 'process pool',
    'multiprocessing.queues.Queue': 'queue between processes',
    'multiprocessing.connection.Connection': 'pipe',
    full_name(contextvars.ContextVar): 'context variable',
    full_name(contextvars.Context): 'context',
    full_name(contextvars.Token): 'context token',
    'ipywidgets.widgets.widget.Widget': WIDGET,
    'torch.utils.data.dataloader._BaseDataLoaderIter': LOADER_ITERATOR,
}
# class → whether an object has work under way, whose end a placeholder does not show.
AT_WORK = {
    'threading.Thread': lambda thread: thread.is_alive(),
    'subprocess.Popen': lambda child: True,
    'multiprocessing.process.BaseProcess': lambda child: child._popen is not None,
    'multiprocessing.pool.Pool': lambda pool: bool(pool._cache),
    'concurrent.futures.process.ProcessPoolExecutor': lambda pool: bool(pool._pending_work_items),
    'weakref.finalize': lambda finalizer: finalizer.alive,
}
# class → the child processes that only serve an object, and so are no loss of their own.
WORKERS = {
    'multiprocessing.pool.Pool': lambda pool: pool._pool,
    'concurrent.futures.process.ProcessPoolExecutor': lambda pool: (pool._processes or {}).values(),
}
# Every class of these that is not an exception or an enum.
REFUSED_PACKAGES = {
    'asyncio': 'part of the event loop',
    'select': 'poll object',
    'selectors': 'selector',
    'zmq': 'ZMQ object',
    'comm': 'comm',
}
# Whoever finds an object of ours, as by gc.get_objects(), must not have all that hangs on it sent.
OWN = __name__.partition('.')[0]


def refusal_of(cls):
    """What to call instances of a class that cannot be carried, None when they can be."""
    if issubclass(cls, (BaseException, enum.Enum)):
        return None
    module = type_name(cls, '__module__')
    if module.startswith(OWN + '.') and not module.startswith(OWN + '.wire'):
        return 'part of NotebookOS'
    for base in cls.__mro__:
        what = REFUSED.get(full_name(base))
        if what is None:
            what = REFUSED_PACKAGES.get(type_name(base, '__module__').partition('.')[0])
        if what is not None:
            return what
    return None


def stream_name(obj: object) -> str:
    """Which of the kernel's own streams this is, even if a cell has put another in its place."""
    names = ('stdin', 'stdout', 'stderr', '__stdin__', '__stdout__', '__stderr__')
    return next((name for name in names if obj is STREAMS.get(name, getattr(sys, name, None))), '')


def is_closed_file(obj: Any) -> bool:
    return full_name(type(obj)).startswith('_io.') and obj.closed


def name_of_closed(file: Any) -> str:
    try:
        return str(file.name)
    except (AttributeError, ValueError):
        return ''


def reduce_closed_file(file: Any) -> tuple:
    """Loading opens the null device in the same mode and encoding, renames it and closes it."""
    buffer = getattr(file, 'buffer', file)
    raw = getattr(buffer, 'raw', buffer)
    if type(raw) is not io.FileIO or not is_closed_file(buffer):
        return closed_file, (type(file).__name__, name_of_closed(file))
    made = Call(io.FileIO, Call(os.open, os.devnull, os.O_RDWR), raw.mode)
    naming = Call(setattr, made, 'name', name_of_closed(file))
    if buffer is not raw:
        made = Call(type(buffer), made)
    if file is not buffer:
        made = Call(io.TextIOWrapper, made, file.encoding, file.errors)
    steps = (made, naming, Call(operator.methodcaller('close'), made))
    state = {'mode': file.mode} if 'mode' in vars(file) else None
    return operator.getitem, (steps, 0), state, None, None, set_plain


def reduce_refused(pickler, obj):
    """The handler of all classes with a refusal."""
    if stream_name(obj):
        pickler.run.frozen.add(id(obj))
        return standard_stream, (stream_name(obj),)
    if is_closed_file(obj):
        return reduce_closed_file(obj)
    reduced = made_again(obj)
    if reduced is not None:
        note_file(pickler.findings, obj, reduced)
        return reduced
    what = refusal_of(type(obj))
    if what == LOADER_ITERATOR:
        return reduce_loader_iterator(pickler, obj)
    name = type_name(type(obj))
    what = what(obj) if callable(what) else what if what == name else f'{what} of type {name}'
    workers, is_at_work = entry_for(WORKERS, type(obj)), entry_for(AT_WORK, type(obj))
    pickler.run.registry.pool_workers.update(
        getattr(each, 'pid', None) for each in (workers(obj) if workers else ()))
    cause = 'unsaved' if is_at_work and is_at_work(obj) else 'placeholder'
    return pickler.placeholder(what, 'it cannot be saved', cause)


def reduce_loader_iterator(pickler: Any, batches: Any) -> tuple:
    """An iterator that only its own cell has used is a leftover, together with its workers."""
    pickler.run.registry.idle_workers.update(each.pid for each in vars(batches).get('_workers', ()))
    count = cell_of_iterator(batches)
    if count is None:
        return pickler.placeholder(LOADER_ITERATOR, 'it cannot be saved')
    pickler.leave_behind(f'{LOADER_ITERATOR}: {LEFT_OVER}', 'loader')
    return Placeholder, (LOADER_ITERATOR, LEFT_OVER, rerun_advice('loader', [count]))


def reduce_placeholder(pickler, obj):
    """It moves on as what it is, and stays listed."""
    pickler.findings.notes.append(f'{obj._nbos_what}: {obj._nbos_reason}')
    return NotImplemented


class StaysBehind:
    """Stands for state of a library that has no object, so that the user is told of it."""

    def __init__(self, what: str, reason: str) -> None:
        self.what, self.reason = what, reason


def reduce_stays_behind(pickler: Any, state: StaysBehind) -> tuple:
    return pickler.placeholder(state.what, state.reason)
