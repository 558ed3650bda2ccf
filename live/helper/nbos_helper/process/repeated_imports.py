"""Runs the top level of a user's module again, on a standby or after a move, without harm.

That code has had its effects in the first process. Repeated, it would empty the log that it opens,
or delete the results that it clears away at the start.
"""

from __future__ import annotations

import builtins
import contextlib
import importlib
import io
import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator
from os import chdir, getcwd  # A cell may replace those of the module.
from pathlib import Path
from threading import get_ident
from typing import Any

from ..naming import is_users_module
from ..problems import Problems, noting
from .directories import found_again
from .import_folders import IMPORT_FOLDERS, NOT_IMPORTED

OPENERS = ((builtins, 'open'), (io, 'open'), (Path, 'open'))
REMOVERS = ((shutil, 'rmtree'), (os, 'remove'), (os, 'unlink'), (Path, 'unlink'))
MAKERS = ((os, 'mkdir'), (os, 'makedirs'), (Path, 'mkdir'))
OPEN = io.open


class Repeat:
    """A module may keep one of the functions below, so they act only during the repeated import."""

    thread: int | None = None
    # The files that write to a temporary file for now, each with its real path.
    diverted: list[tuple[Any, Any]] = []


def open_diverted(file: Any, mode: str = 'r', *rest: Any, **named: Any) -> Any:
    writes = Repeat.thread == get_ident() and not set(mode).isdisjoint('wax')
    if not writes or isinstance(file, int) or 'opener' in named or not os.path.isfile(file):
        return OPEN(file, mode, *rest, **named)
    with tempfile.TemporaryFile() as sink:
        opened = OPEN(file, mode, *rest, **named, opener=lambda *_: os.dup(sink.fileno()))
    Repeat.diverted.append((opened, os.path.abspath(file)))
    return opened


def without_repeat(function: Callable, is_remover: bool) -> Callable:
    """Only calls by the user's own code change: a library must still remove its lock files."""
    def call(*given: Any, **named: Any) -> Any:
        caller = sys._getframe(1).f_globals.get('__name__')
        if Repeat.thread != get_ident() or not is_users_module(caller):
            return function(*given, **named)
        with contextlib.suppress(FileExistsError):
            return None if is_remover else function(*given, **named)
    return call


@contextlib.contextmanager
def keeping_files() -> Iterator[None]:
    """Inside, existing files stay as they are. Those that are left open then append."""
    patches = [(owner, name, open_diverted) for owner, name in OPENERS]
    patches += [(*each, without_repeat(getattr(*each), each in REMOVERS))
                for each in REMOVERS + MAKERS]
    originals = [getattr(owner, name) for owner, name, _ in patches]
    for patch in patches:
        setattr(*patch)
    Repeat.thread = get_ident()
    try:
        yield
    finally:
        Repeat.thread = None
        for (owner, name, patch), original in zip(patches, originals):
            if getattr(owner, name) is patch:
                setattr(owner, name, original)
        while Repeat.diverted:
            append_from_now(*Repeat.diverted.pop())


def append_from_now(file: Any, path: Any) -> None:
    # A closed file raises ValueError.
    with noting(f'{path} could not be opened again'), contextlib.suppress(ValueError):
        file.flush()
        with OPEN(path, 'a+b' if file.readable() else 'ab') as real:
            os.dup2(real.fileno(), file.fileno(), inheritable=False)


def import_again(name: str) -> None:
    """A user's module runs in the same working directory as before, and leaves `sys.path` alone."""
    identity = IMPORT_FOLDERS.ran_in.get(name)
    if identity is None or name in sys.modules:
        importlib.import_module(name)
        return
    with keeping_files(), contextlib.ExitStack() as back:
        back.callback(sys.path.__setitem__, slice(None), list(sys.path))
        with contextlib.suppress(OSError):
            back.callback(chdir, getcwd())
            chdir(found_again(identity))
        importlib.import_module(name)
    Problems.others.pop(NOT_IMPORTED % name, None)


def is_unavailable(name: str) -> bool:
    """Whether it is a module of the user that cannot be imported, as when its file is gone."""
    if name in sys.modules or name.partition('.')[0] not in (IMPORT_FOLDERS.loaded or ()):
        return False
    with contextlib.suppress(SystemExit), noting(NOT_IMPORTED % name):
        import_again(name)
    return name not in sys.modules
