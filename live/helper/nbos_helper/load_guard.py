"""Keeps a standby from changing files or connecting while a class's own code loads a value.

A standby may run cells later, so Landlock cannot confine it, and only Python code is stopped. The
audit hook stays for good and slows down `id()`, so it is added only for units with such code.
"""

from __future__ import annotations

import contextlib
import os
import sys
import tempfile
from collections.abc import Iterator

from .import_watch import is_import_frame
from .kernel import HELPER
from .sandbox import WATCHED, Sandbox, attempt_of, refuse

# These modules reopen the user's files and databases, and never change them.
REOPENING_MODULES = tuple(f'nbos_helper/wire/{name}.py' for name in ('files', 'idle'))


class LoadGuard:
    # Whether another replica ran the cells, as of the last update.
    is_standby = False
    has_hook = False


@contextlib.contextmanager
def guarding_load(skeleton: dict) -> Iterator[None]:
    is_needed = skeleton.get('loadRunsCode') and not skeleton.get('loadWrites')
    if not (is_needed and LoadGuard.is_standby) or HELPER.cell is not None or Sandbox.writable:
        yield
        return
    if not LoadGuard.has_hook:
        LoadGuard.has_hook = True
        sys.addaudithook(audit)
    before = tempfile.tempdir
    Sandbox.writable = tempfile.tempdir = os.path.join(HELPER.directory, 'spool')
    try:
        yield
    finally:
        Sandbox.writable, tempfile.tempdir = '', before


def audit(event: str, arguments: tuple) -> None:
    if Sandbox.writable and event in WATCHED:
        attempt, path = attempt_of(event, arguments)
        if attempt is not None and attempt.is_users and not is_own_work():
            refuse(attempt, path)


def is_own_work() -> bool:
    """Whether the helper reopens a file, or imports a module after a trial of its own."""
    frame = sys._getframe()
    while frame is not None:
        if frame.f_code.co_filename in REOPENING_MODULES or is_import_frame(frame):
            return True
        frame = frame.f_back
    return False
