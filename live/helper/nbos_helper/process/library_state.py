"""Finds state in untested libraries that no rule saves: counters, generators, native code.

The library matrix shows that such state changes no result in a tested library.
"""

from __future__ import annotations

import sys
import types
from importlib.machinery import EXTENSION_SUFFIXES

from ..library_tables import LIBRARIES, Table
from ..naming import full_name, module_names
from ..wire import Absent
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
        is_rebound = table.by_imports.get(key, table.at_import.get(key, Absent)) is not value
        is_resized = key in table.sizes and not is_rebound and table.sizes[key] != len(value)
        if is_rebound or is_resized or full_name(type(value)) in ADVANCING:
            return key
    return next((key for key in table.at_import if key not in entries), None)


def library_state_reasons() -> list[str]:
    return [*(f'the untested library {package} may keep state in {where}'
              for package, where in sorted(LibraryState.found.items())),
            *(f'an untested library may also hold {name}, and would get a new one'
              for name in LibraryState.shared)]
