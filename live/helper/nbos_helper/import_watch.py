"""Tells when the main thread imports a module. All private names of importlib are in this file.

Python has no public hook for the end of an import. A wrapper around `__import__` or a loader would
show in the user's tracebacks, so the lock around an import is replaced instead.
shell/probes.py checks that this still sees every kind of import.
"""

from __future__ import annotations

import contextlib
import importlib
import threading
import types
from collections.abc import Callable
from typing import Any

from .problems import MAY_LOSE_SETTINGS, losing

# From Python 3.15 on, a dotted name takes the second one.
LOCK_MANAGERS = ('_ModuleLockManager', '_HierarchicalLockManager')
AroundModule = Callable[[str], 'Callable[[], None] | None']


def watch_imports(on_begin: Callable[[], None], around_module: AroundModule,
                  on_end: Callable[[], None]) -> contextlib.ExitStack:
    """Calls `on_begin` and `on_end` around each outermost import, until the result is closed.

    `around_module` gets each module's name, nested or not. Its result is called after that import.
    """
    main, depth = threading.main_thread().ident, 0

    def watching(manager: Any) -> type:
        class Watching(manager):
            after: Callable[[], None] | None = None

            def __init__(self, name: str, *args: object, **named: object) -> None:
                super().__init__(name, *args, **named)
                self.watched_name = name

            def __enter__(self) -> object:
                nonlocal depth
                entered = super().__enter__()
                if threading.get_ident() == main:
                    if depth == 0:
                        on_begin()
                    depth += 1
                    with losing(MAY_LOSE_SETTINGS):
                        self.after = around_module(self.watched_name)
                return entered

            def __exit__(self, *raised: object) -> None:
                nonlocal depth
                super().__exit__(*raised)
                if threading.get_ident() != main:
                    return
                try:
                    if self.after:
                        with losing(MAY_LOSE_SETTINGS):
                            self.after()
                    if depth == 1:
                        with losing(MAY_LOSE_SETTINGS):
                            on_end()
                finally:
                    depth -= 1

        return Watching

    machinery, undo = getattr(importlib, '_bootstrap', None), contextlib.ExitStack()
    for name in LOCK_MANAGERS:
        manager = getattr(machinery, name, None)
        if isinstance(manager, type):
            setattr(machinery, name, watching(manager))
            undo.callback(setattr, machinery, name, manager)
    return undo


def is_import_frame(frame: types.FrameType) -> bool:
    """Whether importlib finds and runs a module in this frame. Its variable `name` says which."""
    return frame.f_code.co_name == '_find_and_load' and 'importlib' in frame.f_code.co_filename


def is_initializing(module_names: dict) -> bool:
    """Whether the code of the module with this namespace is still running its import."""
    return getattr(module_names.get('__spec__'), '_initializing', False)
