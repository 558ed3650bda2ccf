"""What pickles refer to for objects with which nothing runs; see wire/ and idle_parts.py."""

import asyncio
import contextlib
import contextvars
import importlib
import threading
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

from ..sandbox import Sandbox

# What a thread has of its own, beside what its class or the user put into it.
THREAD_STATE = frozenset(vars(threading.Thread(name='none')))


def make_lock(kind, is_held):
    lock = getattr(threading, kind)()
    if is_held:
        lock.acquire()
    return lock


def make_local():
    return threading.local()


def nothing():
    """What a thread runs that is to have ended."""


def make_thread(cls, name, is_daemon, work, has_run):
    thread = cls.__new__(cls)
    threading.Thread.__init__(thread, name=name, daemon=is_daemon)
    if has_run:
        thread.run = nothing
        thread.start()
        thread.join()
        del thread.run
    else:
        thread._target, thread._args, thread._kwargs = work
    return thread


def idle_pool(workers, initializer, arguments, is_shut):
    pool = ThreadPoolExecutor(workers, '', initializer, arguments)
    if is_shut:
        pool.shutdown()
    return pool


def event_loop():
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return asyncio.new_event_loop()


def ended_future(result):
    future = asyncio.Future(loop=event_loop())
    future.set_result(result)
    return future


def make_context_variable(name, defaults):
    return contextvars.ContextVar(name, **defaults)


def set_context_variable(variable, state):
    variable.set(state[0])


def connect_again(path, isolation, content, detect_types=0):
    sqlite3 = importlib.import_module('sqlite3')
    # `mode=rw`: a file that is not on this host shall not be made, and be empty.
    mode = 'ro' if Sandbox.scratch else 'rw'
    target = ':memory:' if content is not None else f'file:{quote(path)}?mode={mode}'
    connection = sqlite3.connect(
        target, isolation_level=isolation, check_same_thread=False, uri=content is None,
        detect_types=detect_types)
    if content:
        # A deserialized database has a size limit, and some versions report a file name for it.
        with contextlib.closing(sqlite3.connect(':memory:')) as copy:
            copy.deserialize(content)
            copy.backup(connection)
    return connection


def set_factories(connection, state):
    connection.row_factory, connection.text_factory = state


def set_loose(part, state):
    """A part of asyncio, which takes the loop that uses it next."""
    vars(part).update(state)
    if not hasattr(part, '_loop'):
        # Python 3.9
        part._loop = event_loop()
