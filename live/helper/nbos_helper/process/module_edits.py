"""Notices that a module's saved variables are older than the statements in its file."""

from __future__ import annotations

import ast
import contextlib
import os
import re
import sys
import tokenize
import weakref
import zlib
from types import FunctionType
from typing import Any

from ..kernel import HELPER
from ..loss import Loss
from ..naming import module_names, type_name
from ..problems import Problems, note_loss, noting
from .module_variables import IMPORTED
from .settings import Autoreload

# Functions, decorators, comments and blank lines: editing them changes no variable.
INERT = re.compile(
    rb'^([ \t]*)(?:async +)?def .*\n(?:\1[ \t)].*\n|\s*?\n)*|^[ \t]*(?:[#@].*)?\r?\n', re.M)
# A module → (its spec, when %autoreload last read it, the result of `text_of_run`).
RAN: dict[str, tuple[object, float | None, tuple[int | None, bytes]]] = {}
# The modules that have just got saved variables, each with the text that was saved too.
LOADED: dict[str, tuple[int | None, bytes]] = {}
# The modules whose saved state has a hash of their file, so that world.py reports their edits.
# States saved by releases up to 0.4.0 have no hashes.
LOADED_WITH_HASH: set[str] = set()
DEFINITIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Import, ast.ImportFrom)


def file_of(name: str) -> str:
    return module_names(sys.modules.get(name)).get('__file__') or ''


def checksum_on_disk(name: str, at: float | None = None) -> int | None:
    """None if the file cannot be read. -1 if it was changed after the time `at`."""
    with contextlib.suppress(OSError), open(file_of(name), 'rb') as f:
        is_newer = at and os.fstat(f.fileno()).st_mtime != at
        return -1 if is_newer else zlib.crc32(INERT.sub(b'', f.read() + b'\n'))
    return None


def last_run(name: str) -> tuple[object, float | None]:
    """Changes with `importlib.reload` and with %autoreload."""
    times = getattr(Autoreload.reloader(), 'modules_mtimes', {})
    return module_names(sys.modules.get(name)).get('__spec__'), times.get(name)


def sources_of_autoreload() -> dict[str, str] | None:
    """IPython 9 compares an edited file with its text here, and runs only what has changed."""
    deduper = getattr(Autoreload.reloader(), 'deduper_reloader', None)
    return getattr(deduper, 'source_by_modname', None)


def source_of(name: str) -> str:
    """The text that this process has run, or '' if %autoreload has no use for it."""
    sources = sources_of_autoreload()
    if sources is None:
        return ''
    if name not in sources:
        with contextlib.suppress(OSError, SyntaxError, ValueError), \
                tokenize.open(file_of(name)) as file:
            return file.read()
    return sources.get(name, '')


def text_of_run(name: str) -> tuple[int | None, bytes]:
    """The checksum and compressed source of what gave the module's variables their first values."""
    (spec, at), known = last_run(name), RAN.get(name)
    if known is None or known[0] is not spec or known[1] != at:
        checksum = checksum_on_disk(name, at if Autoreload.is_on() else None)
        known = RAN[name] = spec, at, (checksum, zlib.compress(source_of(name).encode()))
    return known[2]


def common_source(saved: str, own: str) -> str:
    """Describes a module with the variables of the text `saved` and the code of the text `own`.

    Leaves out the definitions in which they differ, so that %autoreload runs those in any case.
    Returns '' if a text is missing or invalid: %autoreload then runs the whole file.
    """
    def key_of(node: ast.AST) -> str | None:
        if isinstance(node, ast.ClassDef):
            return node.name
        return ast.dump(node) if isinstance(node, DEFINITIONS) else None

    class Pruner(ast.NodeTransformer):
        def visit(self, node: ast.AST) -> Any:
            return self.generic_visit(node) if key_of(node) in present else ast.Pass()

    with contextlib.suppress(SyntaxError, ValueError, RecursionError):
        present = set(map(key_of, ast.walk(ast.parse(own))))
        return ast.unparse(Pruner().visit(ast.parse(saved))) if own else ''
    return ''


def watch_new_modules(reloader: Any) -> None:
    """%autoreload notes only the imports of cells, and would miss the first edit of the others."""
    # It would take the next cell for their import, and so miss an edit during that cell.
    Autoreload.magics().loaded_modules.update(IMPORTED)
    sources = sources_of_autoreload()
    for name in IMPORTED.keys() - reloader.modules_mtimes.keys():
        with contextlib.suppress(OSError):
            reloader.modules_mtimes[name] = os.stat(file_of(name)).st_mtime
        if sources is not None:
            sources[name] = source_of(name)


def watch_old_definitions(reloader: Any) -> None:
    """After a reload, the notebook still has old classes and functions, which %autoreload updates.

    Here they are loaded copies, which it has never seen.
    """
    found: dict[int, Any] = {}
    for value in list(HELPER.shell.user_ns.values()):
        cls = value if issubclass(type(value), type) else type(value)
        held = (value,) if cls is FunctionType else type.__getattribute__(cls, '__mro__')
        found.update((id(each), each) for each in held)
    for old in found.values():
        name_of = getattr if type(old) is FunctionType else type_name
        key = name_of(old, '__module__'), name_of(old, '__qualname__')
        if key[0] in IMPORTED:
            known = reloader.old_objects.setdefault(key, [])
            if not any(each() is old for each in known):
                known.append(weakref.ref(old))


def follow_edits() -> None:
    """Call once a state is loaded. A new process has not seen the modules' files change."""
    reloader, sources = Autoreload.reloader(), sources_of_autoreload()
    if reloader is not None:
        with noting('%autoreload failed in this process'):
            watch_new_modules(reloader)
            watch_old_definitions(reloader)
    while LOADED:
        name, (checksum, source) = LOADED.popitem()
        if checksum is None or checksum_on_disk(name) in (checksum, None):
            Problems.found.pop(Loss('unedited', name), None)
        elif reloader and reloader.enabled and (reloader.check_all or name in reloader.modules):
            # Before the next cell, %autoreload then applies the edits as the last process would.
            reloader.modules_mtimes[name] = 0
            if sources is not None:
                sources[name] = common_source(zlib.decompress(source).decode(), source_of(name))
        elif name not in LOADED_WITH_HASH:
            note_loss('unedited', name)
        RAN[name] = *last_run(name), (checksum, source)
