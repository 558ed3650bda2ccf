"""Finds state in untested libraries that no rule saves: counters, generators, native code.

The library matrix shows that such state changes no result in a tested library.
"""

from __future__ import annotations

import dis
import enum
import gc
import operator
import sys
import types
from importlib.machinery import EXTENSION_SUFFIXES
from typing import Any

from ..lazy_imports import has_resolved_to
from ..library_tables import LIBRARIES, SIZED, Table, items_of, namespace_of
from ..naming import full_name, module_names
from ..wire import Absent
from ..wire.caches import CACHED_FUNCTION
from .libraries import Changes
from .own_modules import OwnValues, variable_name
from .untested import MOST_DEPTH, Untested, modules_of, untested_packages

# Objects that change in place whenever they are used.
ADVANCING = frozenset((
    'itertools.count', 'itertools.cycle', 'random.Random', 'numpy.random.mtrand.RandomState',
    'numpy.random._generator.Generator',
))


class LibraryState:
    # package → why it keeps the process. An entry stays, because the state does.
    found: dict[str, str] = {}
    # The variables of the user's modules that hold an object of such a library.
    shared: list[str] = []


def look_for_library_state() -> bool:
    """Returns whether the findings have changed. Reads many tables, so call it between cells."""
    if not Untested.used:
        return False
    before = library_state_reasons()
    Changes.is_due |= Changes.is_put_off
    Changes.look()
    packages = Untested.used - LibraryState.found.keys()
    for table in list(LIBRARIES.tables.values()) if packages else ():
        package = table.address[0].partition('.')[0]
        if package in packages and (key := unsaved_entry(table)) is not None:
            packages.remove(package)
            LibraryState.found[package] = f'its variable {".".join(table.address)}.{key}'
    for name, module in list(sys.modules.items()) if packages else ():
        package = str(name).partition('.')[0].lstrip('_')
        if package in packages and is_native(module):
            LibraryState.found[package] = 'its native code'
    # The import may have given the object to the library, which then keeps the new import's.
    LibraryState.shared = [
        variable_name(key) for key, value in OwnValues.take().items()
        if Untested.used & untested_packages(modules_of(value, MOST_DEPTH))]
    return library_state_reasons() != before


def is_native(module: object) -> bool:
    return str(module_names(module).get('__file__')).endswith(tuple(EXTENSION_SUFFIXES))


def unsaved_entry(table: Table) -> object:
    """The key of an entry that differs from that of a new import and is not saved, or None."""
    entries = dict(dict.items(table.entries))
    saved = {*Changes.settings.get(table.address, ()), *Changes.code.get(table.address, ())}
    for key, value in entries.items():
        if key in saved or str(key)[:2] == '__' or issubclass(type(value), types.ModuleType):
            continue
        first = table.by_imports.get(key, table.at_import.get(key, Absent))
        is_rebound = first is not value and not has_resolved_to(first, value)
        is_altered = key in table.held and not is_rebound and differs(table.held[key], value)
        if is_rebound or is_altered or can_hide_state(value, table.address[0]):
            return key
    return next((key for key in table.at_import if key not in entries), None)


def differs(before: tuple[int, list], container: Any) -> bool:
    length, items = items_of(container)
    return length != before[0] or any(map(operator.is_not, items, before[1]))


def can_hide_state(value: Any, module: str) -> bool:
    """Whether the value may have changed inside, where no table shows it."""
    cls = type(value)
    if cls is CACHED_FUNCTION:
        return value.cache_info().currsize > 0
    if cls is types.FunctionType:
        return is_of_package(value, module) and has_changing_closure(value)
    is_instance = is_of_package(cls, module) and not issubclass(cls, (type, enum.Enum))
    attributes = namespace_of(value) if is_instance else {}
    is_unwatched = bool(attributes) and id(attributes) not in LIBRARIES.tables
    return is_unwatched or full_name(cls) in ADVANCING


def is_of_package(definition: Any, module: str) -> bool:
    return str(definition.__module__).partition('.')[0] == module.partition('.')[0]


def has_changing_closure(function: types.FunctionType) -> bool:
    if not function.__closure__:
        return False
    code = function.__code__
    if any(each.opname == 'STORE_DEREF' and each.argval in code.co_freevars
           for each in dis.get_instructions(code)):
        return True
    return any(id(type(each)) in SIZED or full_name(type(each)) in ADVANCING
               for each in gc.get_referents(*function.__closure__))


def library_state_reasons() -> list[str]:
    return [*(f'the untested library {package} may keep state in {where}'
              for package, where in sorted(LibraryState.found.items())),
            *(f'an untested library may also hold {name}, and would get a new one'
              for name in LibraryState.shared)]
