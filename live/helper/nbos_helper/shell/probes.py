"""Tries each private part of the interpreter whose failure would otherwise go unnoticed.

A later Python may change any of them. A probe runs the helper's own code on a sample, and a failed
one keeps the process. docs/reference/helper-protocol.md lists these parts, and those that need no
probe because their use raises an error or has a slower substitute.
"""

from __future__ import annotations

import abc
import argparse
import asyncio
import contextlib
import dataclasses
import enum
import functools
import importlib
import importlib.util
import platform
import random
import sys
import tempfile
import threading
import types
import warnings
from collections.abc import Callable, Iterator
from typing import Any

from ..class_making import ENUM_INTERNALS
from ..import_watch import watch_imports
from ..internals import IS_LAYOUT_KNOWN, set_cursor_counts
from ..lazy_imports import LAZY_IMPORT, LazyImport, has_resolved_to, read_lazy_import
from ..library_tables import fingerprint, namespace_of
from ..naming import full_name, loaded
from ..need.source import mentions_of
from ..pickling.caches import call_of, results_of
from ..pickling.classes import attributes_of
from ..pickling.functions import computed_annotations, names_used
from ..pickling.refused import refusal_of
from ..pickling.sqlite import has_rows_left
from ..pickling.values import GLOBAL_GENERATORS, parts_of_alias
from ..process.module_holders import assigned_cells
from ..support import REDUCERS, entry_for
from ..wire import make_alias, make_lazy_import, make_remembering, set_alias, set_remembered
from .activity import callback_of, timers_of
from .progress import module_in_import

PACKAGE = '_nbos_probe'
PART, LAZY_PART = f'{PACKAGE}.part', f'{PACKAGE}.lazy_part'
UNCHECKED = 'NotebookOS cannot follow %s on Python %s'
# What users call the part → whether it works.
PROBES: dict[str, Callable[[], bool]] = {}


class FailedProbes:
    # The reason for a pin, or '' if all probes have passed.
    reason = ''


def run_probes() -> None:
    """Call before the helper watches imports."""
    failed = set(PROBES)
    for name, works in PROBES.items():
        with contextlib.suppress(Exception):
            if works():
                failed.remove(name)
    if failed:
        FailedProbes.reason = UNCHECKED % (', '.join(sorted(failed)), platform.python_version())


def probe(name: str) -> Callable[[Callable[[], bool]], None]:
    return functools.partial(PROBES.__setitem__, name)


class SampleImports:
    """The finder and loader of an empty package, which notes what the helper sees of it."""

    def __init__(self) -> None:
        self.seen: list[object] = []

    def find_spec(self, name: str, *_: object) -> object:
        loader: Any = self
        is_sample = name.partition('.')[0] == PACKAGE
        return importlib.util.spec_from_loader(name, loader, is_package=True) if is_sample else None

    def create_module(self, spec: object) -> None:
        return None

    def exec_module(self, module: types.ModuleType) -> None:
        is_importing = module_in_import(threading.get_ident()) == module.__name__
        self.seen.append((is_importing, loaded(module.__name__) is None))

    def around(self, name: str) -> Callable[[], None]:
        self.seen.append(name)
        return functools.partial(self.seen.append, 'after')


@contextlib.contextmanager
def sample_imports() -> Iterator[Any]:
    sample: Any = SampleImports()
    sys.meta_path.insert(0, sample)
    try:
        yield sample
    finally:
        sys.meta_path.remove(sample)
        for name in (PACKAGE, PART, LAZY_PART):
            sys.modules.pop(name, None)


@probe('imports')
def sees_imports() -> bool:
    with sample_imports() as sample:
        begin, end = (functools.partial(sample.seen.append, each) for each in ('begin', 'end'))
        with watch_imports(begin, sample.around, end):
            package = importlib.import_module(PACKAGE)
            __import__(PART)
            lazy: Any = LAZY_IMPORT and make_lazy_import(LAZY_PART, '', True)
            lazy.resolve() if lazy else __import__(LAZY_PART)
            importlib.reload(package)
    runs = [*((name, (True, True)) for name in (PACKAGE, PART, LAZY_PART)),
            (PACKAGE, (False, False))]
    return sample.seen == [each for run in runs for each in ('begin', *run, 'after', 'end')]


@probe('lazy imports')
def reads_lazy_imports() -> bool:
    if LAZY_IMPORT is None:
        return sys.version_info < (3, 15)
    samples = [LazyImport(PART, *each) for each in (('', False), ('', True), ('__doc__', False))]
    with sample_imports():
        made: list[Any] = [make_lazy_import(*each) for each in samples]
        return (list(map(read_lazy_import, made)) == samples
                and PART in vars(sys)['lazy_modules'] and PACKAGE not in sys.modules
                and all(has_resolved_to(each, each.resolve()) for each in made))


@probe('the order of sets')
def knows_layout() -> bool:
    return IS_LAYOUT_KNOWN


@probe('the settings of libraries')
def sees_changed_tables() -> bool:
    cls = type('Sample', (), {'setting': 1})
    table = namespace_of(cls)
    before = fingerprint((table,))
    type.__setattr__(cls, 'setting', 2)
    return table['setting'] == 2 and fingerprint((table,)) != before


@probe('cached functions')
def restores_caches() -> bool:
    calls = [((1,), {}, 'first'), ((2,), {'key': 3}, 'second')]
    for limit in (None, 4):
        cached = make_remembering(max, limit, False)
        set_remembered(cached, ({'__wrapped__': max}, calls, 5, 6))
        found = [(*call_of(key, False), result) for key, result in results_of(cached)]
        if found != calls or cached.cache_info() != (5, 6, limit, 2):
            return False
    return True


@probe('classes')
def reads_classes() -> bool:
    base = abc.ABCMeta('Base', (), {})
    base.register(range)
    attributes, _, virtual, _ = attributes_of(base)
    members = vars(enum.Flag('Sample', 'one'))
    # A table that a later enum adds would be saved as an attribute, and replace that of the copy.
    tables = {name for name, each in members.items() if type(each) in (dict, list, set)}
    return virtual == [range] and tables <= ENUM_INTERNALS and all(
        name[:2] == '__' for name in attributes)


@probe('annotations')
def reads_annotations() -> bool:
    names: dict[str, Any] = {}
    exec(compile('def sample(number: int): pass', '<probe>', 'exec', dont_inherit=True), names)
    names['sample'].__annotations__['number'] = str
    if computed_annotations(names['sample']) != {'number': str}:
        return False
    if sys.version_info < (3, 12):
        return True
    alias = make_alias('Sample', (), __name__)
    set_alias(alias, (alias_value,))
    return parts_of_alias(alias) == (alias_value,) and alias.__value__ is None


def alias_value() -> None:
    """Computes the value of the sample `type` statement."""


@probe('bytecode')
def reads_bytecode() -> bool:
    count = 0

    def sample() -> object:
        nonlocal count
        from os import path

        count = 1
        return globals(), path.sep

    code = sample.__code__
    return (mentions_of(code)[:4] == (['globals'], [], ['path', 'sep'], ['os.path'])
            and assigned_cells(code) == {'count'} and '*' in names_used(code))


@probe('threads')
def reads_threads() -> bool:
    held = vars(threading.Thread(name='probe', target=max, args=(1,), kwargs={'key': 2}))
    return (held['_target'], held['_args'], held['_kwargs']) == (max, (1,), {'key': 2})


@probe('asyncio')
def reads_asyncio() -> bool:
    with contextlib.closing(asyncio.BaseEventLoop()) as loop:
        loop.call_later(1, max)
        has_timer = list(map(callback_of, timers_of(loop))) == [max]
    return has_timer and {'_waiters', '_getters', '_putters'} <= {
        *vars(asyncio.Event()), *vars(asyncio.Queue())}


@probe('SQLite cursors')
def reads_cursors() -> bool:
    # Earlier cursors are never saved, and IPython imports the module wherever it exists.
    if sys.version_info < (3, 11) or 'sqlite3' not in sys.modules:
        return True
    with contextlib.closing(sys.modules['sqlite3'].connect(':memory:')) as connection:
        unread, read = connection.execute('select 1'), connection.execute('select 1 where 0')
        set_cursor_counts(read, 7, 8)
        return (has_rows_left(unread) and not has_rows_left(read)
                and (read.lastrowid, read.rowcount) == (7, 8))


@probe('objects of the standard library')
def knows_private_names() -> bool:
    """Pickle would copy these objects, if the tables no longer named their classes."""
    field = dataclasses.fields(dataclasses.make_dataclass('Sample', ['one'], init=False))[0]
    markers = [each for name in field.__slots__ if name[0] == '_'
               if (each := getattr(field, name)) is not None]
    parser = argparse.ArgumentParser.__mro__
    module, generator = GLOBAL_GENERATORS[0]
    return (
        all(entry_for(REDUCERS, type(each)) for each in (field.default, *markers))
        and any(full_name(each) in REDUCERS for each in parser)
        and refusal_of(vars(tempfile)['_TemporaryFileWrapper']) is not None
        and refusal_of(sys.modules['concurrent.futures'].Future) is not None
        and vars(sys.modules[module])[generator] is vars(random)['seed'].__self__
        and hasattr(warnings, '_filters_mutated')
    )
