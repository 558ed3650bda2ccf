"""Stops a class's pickling code before it starts a thread or a process, or opens a connection.

A profile function sees only the capturing thread, so the user's threads are never blamed. An audit
hook would do too, but cannot be removed, and would slow down every cell.
"""

from __future__ import annotations

import copyreg
import itertools
import subprocess
import sys
import threading
import types
import weakref
from collections.abc import Callable
from typing import Any

from ..import_watch import is_import_frame
from ..naming import class_name

PICKLING_METHODS = ('__getstate__', '__reduce__', '__reduce_ex__')
THREAD, PROCESS, CONNECTION = 'start a thread', 'start a process', 'open a connection'
# These are stopped at their entry, before they have registered the new thread or child.
PYTHON_CALLS = {
    id(threading.Thread.start.__code__): THREAD, id(subprocess.Popen.__init__.__code__): PROCESS,
}
NATIVE_CALLS = {
    **dict.fromkeys(('start_new_thread', 'start_joinable_thread'), THREAD),
    **dict.fromkeys('fork forkpty fork_exec posix_spawn posix_spawnp system'.split(), PROCESS),
    **dict.fromkeys(('getaddrinfo', 'socket.connect', 'socket.connect_ex', 'socket.sendto',
                     'SSLSocket.connect'), CONNECTION),
}
# Profiling is slow, so a capture watches so many objects of each class, for so many calls each.
MOST_OBJECTS = 32
MOST_EVENTS = 200_000
# Common packages whose pickling is known to have no such effects.
TRUSTED = frozenset(
    'builtins collections copyreg numpy pandas scipy sklearn torch matplotlib pydantic'.split())
# class → why it is not pickled again in this process
OFFENDERS: weakref.WeakKeyDictionary = weakref.WeakKeyDictionary()


class SideEffect(BaseException):
    """Not an Exception, so that the library does not handle it and go on."""


def reduce_watched(pickler: Any, obj: object, reduce: Callable[[Any], Any]) -> Any:
    """The result of `reduce(obj)`, or a placeholder if that has a side effect."""
    cls, left = type(obj), pickler.run.watches_left
    if cls not in left:
        left[cls] = MOST_OBJECTS if has_untrusted_pickling(cls) else 0
    if left[cls] == 0:
        return reduce(obj)
    if cls not in OFFENDERS:
        try:
            reduced = call_profiled(watcher(cls), reduce, obj)
            if cls not in OFFENDERS:
                left[cls] -= 1
                return reduced
        except SideEffect:
            pass
    return pickler.placeholder(f'{class_name(cls)} whose pickling would {OFFENDERS[cls]}',
                               'it cannot be saved')


def has_untrusted_pickling(cls: type) -> bool:
    methods = [getattr(cls, name, None) for name in PICKLING_METHODS]
    return any(
        type(each) is types.FunctionType and str(each.__module__).partition('.')[0] not in TRUSTED
        for each in (*methods, copyreg.dispatch_table.get(cls)))


def watcher(cls: type) -> Callable:
    events = itertools.count()

    def watch(frame: types.FrameType, event: str, function: Any) -> None:
        if next(events) > MOST_EVENTS:
            sys.setprofile(None)
        effect = (PYTHON_CALLS.get(id(frame.f_code)) if event == 'call'
                  else NATIVE_CALLS.get(function.__qualname__) if event == 'c_call' else None)
        if effect is not None and not is_importing(frame):
            OFFENDERS[cls] = effect
            raise SideEffect(effect)

    return watch


def is_importing(frame: types.FrameType | None) -> bool:
    """An import must not be broken off, and its effects happen only once."""
    while frame is not None and frame.f_code is not call_profiled.__code__:
        if is_import_frame(frame):
            return True
        frame = frame.f_back
    return False


def call_profiled(profile: Callable, function: Callable, *arguments: object) -> Any:
    """Calls a function with another profiler in place of the user's."""
    profiler = sys.getprofile()
    sys.setprofile(profile)
    try:
        return function(*arguments)
    finally:
        enable = getattr(profiler, 'enable', None)
        sys.setprofile(None if enable else profiler)
        if enable:
            enable()


def reduce_registered(pickler: Any, obj: object) -> Any:
    return reduce_watched(pickler, obj, copyreg.dispatch_table[type(obj)])
