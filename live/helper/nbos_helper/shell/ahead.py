"""Tells standbys what a cell imports, so that they import it while the cell runs."""

import ast
import json
import os
import sys
import time
from importlib.machinery import PathFinder

from ..cell_names import READ_CHARACTERS, no_syntax_warnings
from ..process.ambient import AMBIENT, Imports, ambient_unit
from ..kernel import HELPER, RECORD_FORMAT
from ..lazy_imports import lazy_mode
from ..naming import loaded, module_names
from ..notes import tell_agent
from ..packages import PACKAGE_FOLDERS
from .backlog import BACKLOG
from .records import pin_fields, put_record

# Fewer modules than this load in a moment.
WORTH_MODULES = 20


def tell_imports(code):
    """Only of installed packages: a file beside the notebook may be written by this very cell."""
    if 'import' not in code or len(code) > READ_CHARACTERS or may_all_be_lazy(code):
        return
    names = [name for name in imports_of(code) if name not in sys.modules and is_installed(name)]
    Loaded.coming = names
    if names:
        tell_agent('nbos_saved', {'record': put_imports((*(Imports.take() or ()), *names))})


def may_all_be_lazy(code: str) -> bool:
    """Whether an import without the word `lazy` may be lazy too."""
    return ('__lazy_modules__' in HELPER.shell.user_ns or '__lazy_modules__' in code
            or 'set_lazy_imports' in code or lazy_mode() == 'all')


def put_imports(names):
    """Writes a record that has standbys import these; its name."""
    delta = {'units': [ambient_unit('imports', names)], 'dropped': [],
             'unreplicated': HELPER.unreplicated, **pin_fields(BACKLOG.lag() + HELPER.pins),
             'stateBytes': HELPER.state_bytes}
    record = {'v': RECORD_FORMAT, 'delta': delta, 'captureMs': 0}
    name = 'ahead-%x' % time.time_ns()
    put_record(name, record, json.dumps(record))
    return name


class Loaded:
    """How many modules there were when standbys were last told, and what they were told of that is
    not loaded here yet."""

    count = 0
    coming = []


def loaded_record():
    """A record of what the running cell has loaded by now, by its text or not; None for little.

    Called beside the cell, on another thread. Files beside the notebook are left out as above.
    """
    if Loaded.coming:
        Loaded.coming = [name for name in Loaded.coming if loaded(name) is None]
        Loaded.count = len(sys.modules)
    if HELPER.cell is None or len(sys.modules) < Loaded.count + WORTH_MODULES:
        return None
    # Not while the cell's own record is made.
    if not HELPER.lock.acquire(blocking=False):
        return None
    try:
        Loaded.count = len(sys.modules)
        before = AMBIENT.values.get('imports') or ()
        known = set(before)
        names = [*before, *(name for name in Imports.loaded()
                            if name not in known and is_of_package(sys.modules.get(name)))]
        return put_imports(names) if len(names) >= len(before) + WORTH_MODULES else None
    finally:
        HELPER.lock.release()


def is_of_package(module):
    return is_place_of_packages(getattr(module_names(module).get('__spec__'), 'origin', None) or '')


def imports_of(code):
    """Modules that statements of the cell import, but not lazily or inside functions."""
    try:
        with no_syntax_warnings():
            waiting = list(ast.parse(HELPER.shell.transform_cell(code)).body)
    except (SyntaxError, ValueError, RecursionError, MemoryError):
        return
    while waiting:
        node = waiting.pop(0)
        if getattr(node, 'is_lazy', False):
            continue
        if isinstance(node, ast.Import):
            yield from (each.name for each in node.names)
        elif isinstance(node, ast.ImportFrom) and node.level == 0:
            yield node.module
        elif isinstance(node, (ast.If, ast.Try, ast.With)):
            waiting.extend(ast.iter_child_nodes(node))


def is_installed(name):
    spec = PathFinder.find_spec(name.partition('.')[0])
    return is_place_of_packages(getattr(spec, 'origin', None) or '')


def is_place_of_packages(origin):
    return any(folder in origin for folder in PACKAGE_FOLDERS) or origin.startswith(
        os.path.dirname(os.__file__))
