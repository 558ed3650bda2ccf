"""Imports a module again, on a standby or after a move. import_guard.py decides whether it may."""

from __future__ import annotations

import contextlib
import importlib
import sys
from os import chdir, getcwd  # A cell may replace those of the module.

from ..wire.cards import NeedsCards
from .directories import found_again
from .import_folders import IMPORT_FOLDERS

# The user's modules that this process could not import → the error, without its traceback.
NOT_IMPORTED: dict[str, BaseException] = {}


def import_again(name: str) -> None:
    """A user's module runs in the same working directory as before, and leaves `sys.path` alone."""
    identity = IMPORT_FOLDERS.ran_in.get(name)
    if identity is None or name in sys.modules:
        importlib.import_module(name)
        return
    with contextlib.ExitStack() as back:
        back.callback(sys.path.__setitem__, slice(None), list(sys.path))
        with contextlib.suppress(OSError):
            back.callback(chdir, getcwd())
            chdir(found_again(identity))
        try:
            importlib.import_module(name)
        except NeedsCards:
            raise
        except (Exception, SystemExit) as error:
            NOT_IMPORTED[name] = error.with_traceback(None)


def not_imported() -> dict[str, BaseException]:
    for name in NOT_IMPORTED.keys() & sys.modules.keys():
        del NOT_IMPORTED[name]
    return NOT_IMPORTED


def is_unavailable(name: str) -> bool:
    """Whether `name` is a user module that cannot be imported here, as when its file is gone."""
    if name in sys.modules or name.partition('.')[0] not in (IMPORT_FOLDERS.loaded or ()):
        return False
    if name not in NOT_IMPORTED:
        with contextlib.suppress(ImportError, NeedsCards):
            import_again(name)
    return name not in sys.modules
