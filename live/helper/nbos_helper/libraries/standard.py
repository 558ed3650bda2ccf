"""The standard library: how to tell that a file, an archive, a child or a connection has ended."""

from __future__ import annotations

import argparse
import ast
import asyncio
import functools
import io
import operator
import os
import select
import subprocess
import sys
from typing import Any

from ..kernel import HELPER
from ..library_tables import namespace_of
from ..pickling.calls import Call, with_attributes
from ..pickling.ended import ends_when, made_and_closed, raises, reduce_ended
from ..pickling.sqlite import cursor_facts
from ..pickling.whole import SCALARS
from ..process_tree import HAS_PROC
from ..process.directories import NotebookFolder
from ..process.registries import carry_entries
from ..support import ENDED, reduces, registers
from ..wire import ended_cursor, ended_future, make_bare, set_plain

is_closed = operator.attrgetter('closed')
is_disconnected = raises(operator.attrgetter('total_changes'), 'ProgrammingError')

ends_when(
    is_closed, 'tarfile.TarFile', 'gzip.GzipFile', 'bz2.BZ2File', 'lzma.LZMAFile',
    'compression.zstd.ZstdFile', 'zipfile.ZipExtFile', 'zipfile._ZipWriteFile',
    'tempfile.SpooledTemporaryFile', 'http.client.HTTPResponse', 'socket.SocketIO',
    'urllib.response.addbase', 'codecs.StreamReaderWriter')
ends_when(lambda archive: archive.fp is None, 'zipfile.ZipFile')
ends_when(lambda finalizer: not finalizer.alive, 'weakref.finalize')
ends_when(lambda folder: not folder._finalizer.alive, 'tempfile.TemporaryDirectory')
ends_when(lambda sound: sound._file is None, 'wave.Wave_read', 'wave.Wave_write')
ends_when(lambda selector: selector.get_map() is None, 'selectors.BaseSelector')
ends_when(lambda loop: loop.is_closed(), 'asyncio.base_events.BaseEventLoop')
ends_when(lambda group: group._exiting and not group._tasks, 'asyncio.taskgroups.TaskGroup')
ends_when(lambda limit: limit._state.name in ('EXITED', 'EXPIRED'), 'asyncio.timeouts.Timeout')
ends_when(lambda runner: runner._state.name == 'CLOSED', 'asyncio.runners.Runner')
ends_when(lambda server: not server.is_serving() and not server.sockets,
          'asyncio.base_events.Server')

carry_entries('adapters of sqlite3', 'sqlite3', 'adapters')
carry_entries('converters of sqlite3', 'sqlite3', 'converters')


@registers(ENDED, 'tempfile._TemporaryFileWrapper')
def has_nothing_to_delete(file: Any) -> bool:
    """Otherwise each copy would delete the file when it is collected."""
    closer = file._closer
    return file.closed and (
        not closer.delete or getattr(closer, 'cleanup_called', closer.close_called))


@ends_when(is_closed, '_io.BytesIO', '_io.StringIO')
def reduce_closed_buffer(pickler: Any, buffer: Any) -> tuple:
    return closed_instance(buffer, io.BytesIO if isinstance(buffer, io.BytesIO) else io.StringIO)


def is_member_over(member: Any) -> bool:
    """A member of a closed archive can still give what it has buffered, but no more."""
    return member.closed or (member.raw.fileobj.closed and member.tell() == member.raw.tell())


@ends_when(is_member_over, 'tarfile.ExFileObject')
def reduce_closed_member(pickler: Any, member: Any) -> tuple:
    return closed_instance(member, io.BufferedReader, Call(io.BytesIO))


def closed_instance(obj: Any, base: type, *arguments: object) -> tuple:
    """Opens and closes only the native base, so that no code of a subclass runs."""
    bare = Call(make_bare, type(obj))
    steps = (bare, Call(base.__init__, bare, *arguments), Call(base.close, bare))
    return operator.getitem, (steps, 0), dict(vars(obj)) or None, None, None, set_plain


@ends_when(is_closed, 'mmap.mmap')
def reduce_closed_map(pickler: Any, memory: Any) -> tuple:
    return made_and_closed(type(memory), -1, 1)


@ends_when(lambda sock: sock.fileno() < 0, 'socket.socket')
def reduce_closed_socket(pickler: Any, sock: Any) -> tuple:
    """Loading opens no socket: an object that was never initialized has no descriptor."""
    attributes = {key: value if type(value) in SCALARS else None
                  for key, value in namespace_of(sock).items()}
    return make_bare, (type(sock),), (attributes or None, {'_io_refs': 0, '_closed': True})


@ends_when(is_disconnected, 'sqlite3.Connection')
def reduce_closed_connection(pickler: Any, connection: Any) -> tuple:
    return made_and_closed(type(connection), ':memory:')


@ends_when(lambda cursor: is_disconnected(cursor.connection), 'sqlite3.Cursor')
def reduce_closed_cursor(pickler: Any, cursor: Any) -> tuple:
    connection = Call(type(cursor.connection), ':memory:')
    steps = (Call(ended_cursor, connection, *cursor_facts(cursor)),
             Call(operator.methodcaller('close'), connection))
    return operator.getitem, (steps, 0)


@reduces('sqlite3.Row')
def reduce_row(pickler: Any, row: Any) -> tuple:
    steps = cursor_steps(tuple(row.keys()))
    # Variables do not form one unit only because their rows have the same columns.
    pickler.run.frozen.update(map(id, steps))
    return type(row), (steps[-1], tuple(row)), namespace_of(row) or None


@functools.lru_cache(maxsize=64)
def cursor_steps(names: tuple[str, ...]) -> tuple[Call, ...]:
    """The last call gives a cursor with these columns, from which a row takes its keys."""
    sqlite3 = sys.modules['sqlite3']
    columns = ', '.join('null as "%s"' % name.replace('"', '""') for name in names)
    connection = Call(sqlite3.Connection, ':memory:')
    cursor = Call(sqlite3.Connection.execute, connection, f'select {columns} where 0')
    closing = Call(sqlite3.Connection.close, connection)
    return connection, cursor, closing, Call(operator.getitem, (cursor, closing), 0)


@ends_when(lambda coroutine: coroutine.cr_frame is None, 'builtins.coroutine')
def reduce_ended_coroutine(pickler: Any, coroutine: Any) -> tuple:
    return made_and_closed(asyncio.sleep, 0)


@ends_when(lambda task: task.cancelled(), '_asyncio.Future')
def reduce_cancelled(pickler: Any, task: Any) -> tuple:
    loop = Call(operator.methodcaller('get_loop'), Call(ended_future, None))
    return made_and_closed(operator.methodcaller('create_future'), loop, method='cancel')


def is_scan_over(scan: Any) -> bool:
    """`os.scandir` does not tell whether it is closed, but an open one holds a directory open."""
    if not HAS_PROC:
        return False
    # A thread of IPython opens the profile's directory whenever it writes its history there.
    profile = getattr(HELPER.shell, 'profile_dir', None)
    own = profile and os.path.realpath(profile.location)
    paths = (os.path.realpath(f'/proc/self/fd/{each}') for each in os.listdir('/proc/self/fd')
             if int(each) != NotebookFolder.descriptor)
    return not any(path != own and os.path.isdir(path) for path in paths)


@ends_when(is_scan_over, 'posix.ScandirIterator')
def reduce_closed_scan(pickler: Any, scan: Any) -> tuple:
    return made_and_closed(os.scandir, os.sep)


def is_drained(pipe: Any) -> bool:
    """Whether a child's output is closed or was read to its end. Consumes nothing."""
    if pipe is None or pipe.closed or isinstance(pipe, (io.BytesIO, io.StringIO)):
        return True
    poll = select.poll()
    poll.register(pipe, select.POLLIN)
    if poll.poll(0) != [(pipe.fileno(), select.POLLHUP)]:
        return False
    if isinstance(pipe, io.TextIOWrapper):
        # Raises OSError while the wrapper holds decoded text.
        pipe.reconfigure(errors=pipe.errors)
        pipe = pipe.buffer
    return not isinstance(pipe, io.BufferedReader) or not pipe.peek()


def has_exited(child: Any) -> bool:
    return child.returncode is not None and is_drained(child.stdout) and is_drained(child.stderr)


@ends_when(has_exited, 'subprocess.Popen')
def reduce_exited(pickler: Any, child: Any) -> tuple:
    empty = io.StringIO if child.text_mode else io.BytesIO
    pipes = {name: getattr(child, name) for name in ('stdin', 'stdout', 'stderr')}
    return reduce_ended(pickler, child, **{
        name: Call(empty) for name, pipe in pipes.items() if pipe is not None and not pipe.closed})


@reduces('posix.DirEntry')
def reduce_entry(pickler: Any, entry: Any) -> Any:
    """Only `os.scandir` makes entries, so loading scans each directory once."""
    if not os.path.dirname(entry) or not os.path.lexists(entry):
        return NotImplemented
    return operator.getitem, (entries_by_name(os.path.dirname(entry)), entry.name)


@functools.lru_cache(maxsize=64)
def entries_by_name(folder: str) -> Call:
    entries = Call(list, Call(os.scandir, folder))
    return Call(dict, Call(zip, Call(map, os.path.basename, entries), entries))


@reduces('argparse.Action', 'argparse._ActionsContainer')
def reduce_suppressing(pickler: Any, obj: Any) -> tuple:
    """argparse compares its string `SUPPRESS` by identity."""
    suppressed = [name for name, value in vars(obj).items() if value is argparse.SUPPRESS]
    return with_attributes(obj, **dict.fromkeys(suppressed, Call(getattr, argparse, 'SUPPRESS')))


@reduces('sys.flags', 'sys.float_info', 'sys.hash_info', 'sys.int_info', 'sys.version_info')
def reduce_interpreter_fact(pickler: Any, fact: Any) -> Any:
    """In `sys`, the name of each of these classes leads to its instance, so pickle fails."""
    name = type(fact).__name__
    return (getattr, (sys, name)) if getattr(sys, name) is fact else NotImplemented


@reduces('itertools.count')
def reduce_count(pickler: Any, count: Any) -> Any:
    """From Python 3.14 on it has no pickle, and only its `repr` tells its state."""
    try:
        return type(count), ast.literal_eval(repr(count).removeprefix('count(')[:-1] + ',')
    except (SyntaxError, ValueError):
        return NotImplemented


@reduces('unittest.mock._Call')
def reduce_mock_call(pickler: Any, call: Any) -> tuple:
    """A recorded call hides the methods of tuple, so its own pickle loses the arguments."""
    made = (type(call), tuple(tuple.__iter__(call)))
    return tuple.__new__, made, dict(namespace_of(call)), None, None, set_plain


@reduces('builtins.getset_descriptor')
def reduce_descriptor(pickler: Any, descriptor: Any) -> tuple:
    """`functools.wraps` of a class copies these into a function, as in patsy's formulas."""
    owner, name = descriptor.__objclass__, descriptor.__name__
    # From Python 3.15 on, all classes written in Python share `__dict__` and `__weakref__`.
    owner = owner if name in vars(owner) else subprocess.Popen
    return operator.getitem, (Call(vars, owner), name)
