"""Finds state in untested libraries that no rule saves: counters, generators, native code.

A library has such state once an object inside it differs from what its import left. State in native
code cannot be seen, so it counts once a cell can have called the library. The library matrix shows
that such state changes no result in a tested library.
"""

from __future__ import annotations

import gc
import sys
import types
from importlib.machinery import EXTENSION_SUFFIXES

from ..lazy_imports import has_resolved_to
from ..library_tables import LIBRARIES
from ..loss import Loss
from ..naming import is_importable, is_of_package, module_names
from ..wire import Absent
from .ambient import START
from .libraries import Changes
from .library_snapshot import Snapshot, Watched, is_same
from .own_modules import OwnValues, variable_name
from .untested import Untested, packages_of, untested_packages, used_or_expected

# Of one variable of the user's modules.
MAX_PARTS = 100


class LibraryState:
    # package → its snapshot, until it has changed. Any package may come to be used later.
    snapshots: dict[str, Snapshot] = {}
    # package → the variable that has changed. An entry stays, because the state does.
    changed: dict[str, str] = {}
    # The packages that have native code.
    native: set[str] = set()
    # The modules that have a place in a snapshot, or need none.
    modules: set[str] = set()
    # The packages that were compared when the running import began, or came to them.
    compared: set[str] = set()


def is_foreign(changed: Watched | None, package: str) -> bool:
    """Whether the object belongs to Python or to a tested library, as `os.environ` does."""
    owners = set()
    while changed is not None and changed.parent is not None:
        owners.add(id(changed.obj))
        changed = changed.parent
    others = [module_names(module) for name, module in list(sys.modules.items())
              if type(name) is str and name != '__main__' and name.partition('.')[0] != package
              and (not untested_packages([name]) or name in START['modules'])]
    return any(not owners.isdisjoint(map(id, list(names.values()))) for names in others)


def is_harmless(table: Watched, key: object) -> bool:
    """Whether a new process has this entry too, or differs only in Python's own bookkeeping."""
    before, now = table.before.get(key, Absent), table.obj.get(key, Absent)
    is_special = type(key) is str and key[:2] == key[-2:] == '__'
    if is_special or issubclass(type(now), types.ModuleType):
        return True
    if is_same(before, now) or has_resolved_to(before, now):
        return True
    # A module's `__getattr__` keeps the class or function that it has imported on demand.
    is_definition = issubclass(type(now), (type, types.FunctionType))
    if before is Absent and '__spec__' in table.obj and is_definition and is_importable(now):
        return True
    known = LIBRARIES.tables.get(id(table.obj))
    if known is None or known.by_imports.get(key, known.at_import.get(key, Absent)) is now:
        return known is not None
    return is_saved(known.address, key, now)


def is_saved(address: tuple, key: object, value: object) -> bool:
    """Whether the entry is a setting, a hook or a patch, which a new process gets."""
    def is_listed() -> bool:
        return any(each.get(address, {}).get(key, Absent) is value
                   for each in (Changes.settings, Changes.code))

    Changes.is_due |= not is_listed()
    Changes.look()
    return is_listed()


def compare(package: str) -> None:
    """Notes whether the package has changed in a way that a new process would lack."""
    snapshot = LibraryState.snapshots.get(package)
    if snapshot is None:
        return
    changes = list(snapshot.changes())
    for each, keys in changes:
        if type(each.before) is dict:
            keys = [key for key in keys if not is_harmless(each, key)]
        if not keys:
            snapshot.accept(each, [])
        elif each.parent is not None and is_foreign(each, package):
            snapshot.forget(each)
        else:
            is_variable = each.parent is None and type(keys[0]) is str
            LibraryState.changed[package] = f'{each.path}.{keys[0]}' if is_variable else each.path
            del LibraryState.snapshots[package]
            return
    if changes:
        snapshot.settle()


def compare_before_import(names: set[str]) -> None:
    """What the import then changes is no loss, because a new process repeats it."""
    for package in names - LibraryState.compared:
        LibraryState.compared.add(package)
        compare(package)


def add_modules(names: set[str]) -> None:
    """Adds modules that have been loaded to the snapshots of their packages."""
    LibraryState.modules |= names
    grown = set()
    for name in sorted(each for each in names if type(each) is str):
        package, table = name.partition('.')[0], module_names(sys.modules.get(name))
        if str(table.get('__file__')).endswith(tuple(EXTENSION_SUFFIXES)):
            # A private package such as `_duckdb` is the native part of another package.
            LibraryState.native.add(package.lstrip('_'))
        elif (untested_packages([name]) and package not in LibraryState.changed
              and is_of_package(name) and LIBRARIES.is_library(name, table)):
            if package not in LibraryState.snapshots:
                LibraryState.snapshots[package] = Snapshot(package)
            LibraryState.snapshots[package].add_module(name, table)
            grown.add(package)
    for package in grown:
        LibraryState.snapshots[package].settle()


def follow_import() -> None:
    """The kernel's own packages get their snapshots only once the user's code imports them."""
    compared, LibraryState.compared = LibraryState.compared, set()
    for snapshot in filter(None, map(LibraryState.snapshots.get, compared)):
        changes = list(snapshot.changes())
        for each, keys in changes:
            snapshot.accept(each, keys)
        if changes:
            snapshot.settle()
    add_modules(LIBRARIES.modules - LibraryState.modules - START['modules'])


def watch_preloaded() -> None:
    """Call before a cell, and after a load."""
    wanted = used_or_expected()
    if wanted - LibraryState.snapshots.keys() - LibraryState.changed.keys():
        add_modules({name for name in START['modules'] - LibraryState.modules
                     if str(name).partition('.')[0].lstrip('_') in wanted})


LIBRARIES.before_import.append(lambda: compare_before_import(used_or_expected()))
LIBRARIES.before_module.append(lambda name: compare_before_import({name.partition('.')[0]}))
LIBRARIES.after_import_or_reload.append(follow_import)


def library_state() -> list[tuple[str, Loss]]:
    """Why untested libraries keep the process, each with what a new process would lack."""
    if not Untested.used:
        return []
    watch_preloaded()
    follow_import()
    found = []
    for package in sorted(Untested.used):
        compare(package)
        snapshot, is_called = LibraryState.snapshots.get(package), package in Untested.called
        if package in LibraryState.changed:
            where = LibraryState.changed[package]
            found.append((f'the untested library {package} has changed its variable {where}',
                          Loss('library', package, f'its changes to {where}')))
        elif is_called and (package in LibraryState.native or snapshot and snapshot.hidden):
            where = 'native code' if package in LibraryState.native else snapshot.hidden
            found.append((f'the untested library {package} may keep state in {where}',
                          Loss('library', package, f'whatever it kept in {where}')))
    shared = [variable_name(key) for key, value in OwnValues.take().items()
              if any(may_hold(package, value) for package in Untested.used & packages_of([value]))]
    return found + [(f'an untested library may also hold {name}, and would get a new one',
                     Loss('shared', name)) for name in shared]


def may_hold(package: str, value: object) -> bool:
    """Whether the import of the user's module may have given the library one of its objects.

    In a new process the library would keep the new import's object, and not the restored one.
    """
    snapshot = LibraryState.snapshots.get(package)
    if snapshot is None or snapshot.hidden or package in LibraryState.native:
        return True
    return any(id(each) in snapshot.watched
               for each in (value, *gc.get_referents(value)[:MAX_PARTS]))
