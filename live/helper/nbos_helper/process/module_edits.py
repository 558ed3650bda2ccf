"""Notices that a module's saved variables are older than the statements in its file."""

from __future__ import annotations

import contextlib
import os
import re
import sys
import zlib

from ..naming import module_names
from ..problems import Problems
from .settings import Autoreload

# Functions, decorators, comments and blank lines: editing them changes no variable.
INERT = re.compile(
    rb'^([ \t]*)(?:async +)?def .*\n(?:\1[ \t)].*\n|\s*?\n)*|^[ \t]*(?:[#@].*)?\r?\n', re.M)
EDITED = 'the variables of the module %s do not have its latest edits'
# A module → (its spec, when %autoreload last read it, the checksum of the text that then ran).
RAN: dict[str, tuple[object, float | None, int | None]] = {}
# The modules that have just got saved variables, each with the checksum that was saved too.
LOADED: dict[str, int | None] = {}


def checksum_on_disk(name: str, at: float | None = None) -> int | None:
    """None if the file cannot be read. -1 if it was changed after the time `at`."""
    file = module_names(sys.modules.get(name)).get('__file__') or ''
    with contextlib.suppress(OSError), open(file, 'rb') as f:
        is_newer = at and os.fstat(f.fileno()).st_mtime != at
        return -1 if is_newer else zlib.crc32(INERT.sub(b'', f.read() + b'\n'))
    return None


def last_run(name: str) -> tuple[object, float | None]:
    """Changes with `importlib.reload` and with %autoreload."""
    times = getattr(Autoreload.reloader(), 'modules_mtimes', {})
    return module_names(sys.modules.get(name)).get('__spec__'), times.get(name)


def checksum_of_run(name: str) -> int | None:
    """Stands for the statements that gave the module's variables their first values."""
    (spec, at), known = last_run(name), RAN.get(name)
    if known is None or known[0] is not spec or known[1] != at:
        known = RAN[name] = spec, at, checksum_on_disk(name, at if Autoreload.is_on() else None)
    return known[2]


def follow_edits() -> None:
    """Call once a state is loaded. A new process has not seen the modules' files change."""
    reloader = Autoreload.reloader()
    while LOADED:
        name, checksum = LOADED.popitem()
        if checksum is None or checksum_on_disk(name) in (checksum, None):
            Problems.others.pop(EDITED % name, None)
        elif reloader and reloader.enabled and (reloader.check_all or name in reloader.modules):
            # Before the next cell, %autoreload then runs the whole file.
            reloader.modules_mtimes[name] = 0
            with contextlib.suppress(AttributeError):
                reloader.deduper_reloader.source_by_modname[name] = ''
        else:
            Problems.others.setdefault(EDITED % name, 'importlib.reload applies them')
        RAN[name] = *last_run(name), checksum
