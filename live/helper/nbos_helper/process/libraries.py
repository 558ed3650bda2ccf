"""What has changed in the tables of libraries since their import, as far as it is the user's state.

Settings are plain values, and come back before the variables. Hooks, patches and registrations
hold the user's code, and travel with the variables. All else is the library's own bookkeeping.
"""

import functools
import re
import types
from collections import OrderedDict
from typing import Any

from ..lazy_imports import has_resolved_to
from ..library_tables import (
    CACHE_NAME, LIBRARIES, MOST_ENTRIES, SETTINGS_NAME, SHARED_STATE, Table, namespace_of,
)
from ..namespace.unloaded import NESTED_PLACES
from ..naming import is_importable, is_of_library, is_users_module
from ..problems import Problems, error_text, restoring, saving
from ..support import adapter, place
from ..wire import ORIGINALS, Absent, Placeholder, library_table
from .ambient import START, state_name
from .attached import FUNCTIONS

HOOKS = 'hooks and patches of libraries'
NESTED_PLACES.add(HOOKS)
SCALARS = (type(None), bool, int, float, str, bytes)
# Flags by which a library remembers what it has done in this process.
PROCESS_NAME = re.compile(
    r'init|loaded|started|regist|patched|installed|import|done|ready|available|pid$', re.I)
# Private names behind functions such as `disable_progress_bar()`.
SWITCH_NAME = re.compile(
    'active|abled?|verbos|level|default|validate|debug|allow|strict|strategy', re.I)


class Changes:
    """address of a table → its entries that differ from those at the import."""

    settings: dict = {}
    code: dict = {}
    is_due = True
    # A cell without calls or attributes has run: the look waits until the kernel is idle.
    is_put_off = False

    @staticmethod
    def look() -> None:
        if not Changes.is_due:
            return
        Changes.is_due = Changes.is_put_off = False
        for table in LIBRARIES.changed():
            settings, code = {}, {}
            with saving('settings of ' + '.'.join(table.address)):
                settings, code = changes_of(table)
            for found, entries in ((Changes.settings, settings), (Changes.code, code)):
                if entries:
                    found[table.address] = entries
                else:
                    found.pop(table.address, None)


def changes_of(table: Table) -> tuple:
    """(settings, code) of one table."""
    before, name = table.at_import, table.address[-1]
    if not table.is_namespace and dict.__len__(table.entries) > 2 * MOST_ENTRIES:
        return {}, {}
    changed = {
        key: value for key, value in list(dict.items(table.entries))
        if (type(key) in (str, int) or issubclass(type(key), type))
        and (before.get(key, Absent) is not value or table.by_imports.get(key, value) is not value)
        and (type(key) is not str or key[:2] != '__' or is_users(value))
        # A lazily imported setting keeps this value when its source changes, so it is saved.
        and (not has_resolved_to(before.get(key), value) or is_setting(value))
    }
    if not table.is_namespace and ('hook' in name.lower() or name.endswith(SHARED_STATE)):
        return {}, changed
    code = {key: value for key, value in changed.items()
            if is_users(key) or is_users(value) or is_accessor(value) or is_extended(key, value)}
    plain = {key: value for key, value in changed.items() if type(key) is str and is_setting(value)}
    if table in LIBRARIES.registries:
        # Constructors register their classes, and unpickling calls no constructor.
        code.update((key, value) for key, value in changed.items()
                    if type(key) is not int and is_description(value))
    if not table.is_namespace:
        return plain if SETTINGS_NAME.search(name) else {}, code
    # Where a library has built objects for itself, its flags say so, and must not travel alone.
    has_built = any(
        key not in code and key not in plain and key in before and not callable(value)
        and table.by_imports.get(key, Absent) is not value
        for key, value in changed.items())
    if has_built:
        return {}, code
    if table.address[0] in START['modules']:
        # The kernel itself changes these modules, so only new attributes of classes are the user's.
        is_class = len(table.address) > 1
        plain = {key: value for key, value in plain.items() if is_class and key not in before}
    return {key: value for key, value in plain.items()
            if (key[0] != '_' or SWITCH_NAME.search(key)) and not PROCESS_NAME.search(key)}, code


def is_setting(value: Any) -> bool:
    if type(value) in (tuple, list):
        return all(type(each) in SCALARS for each in value) and len(value) <= 100
    return type(value) in SCALARS


def is_extended(key: object, value: Any) -> bool:
    """A new set or dict of classes and functions, with some of the user's among them.

    `add_safe_globals` of torch and `add_constructor` of PyYAML replace the library's own by one.
    """
    if type(value) not in (set, dict) or len(value) > MOST_ENTRIES:
        return False
    if type(key) is str and CACHE_NAME.search(key):
        return False
    members = list(value) if type(value) is set else [*value, *value.values()]
    members = [each.__self__ if type(each) is types.MethodType else each for each in members]
    return any(map(is_users, members)) and all(
        isinstance(each, type) or is_description(each) for each in members)


def is_description(value: Any, depth: int = 4) -> bool:
    """Whether this consists of scalars, and of classes and functions that an import finds."""
    if isinstance(value, (type, types.FunctionType)):
        return is_importable(value) or is_users(value)
    if type(value) is dict or hasattr(type(value), '__dataclass_fields__'):
        value = list((value if type(value) is dict else namespace_of(value)).items())
    if type(value) in (list, tuple):
        return depth > 0 and all(is_description(each, depth - (type(each) is not tuple))
                                 for each in value)
    return type(value) in SCALARS


def is_users(value: Any) -> bool:
    """Whether this is code of the notebook, or of a module beside it, or a wrapper of such code."""
    kind = type(value)
    if kind is types.FunctionType:
        return is_users_module(value.__globals__.get('__name__'))
    if issubclass(kind, type):
        return not is_of_library(value)
    if kind in (types.MethodType, classmethod, staticmethod):
        return is_users(value.__func__)
    if kind is functools.partial:
        return is_users(value.func)
    return is_users(value.fget) if kind is property else not is_of_library(kind)


def is_accessor(value: Any) -> bool:
    """A library's descriptor around the user's class, as `register_series_accessor` makes one."""
    return '__get__' in vars(type(value)) and not callable(value) and any(
        callable(each) and is_users(each) for each in namespace_of(value).values())


def put_changes(wanted: dict, present: dict, name: str) -> None:
    """Makes the tables hold `wanted`. What is only `present` goes back to as it was imported."""
    for address in {**present, **wanted}:
        try:
            owner = library_table(*address)
        except (ImportError, AttributeError) as error:
            # Without the library its settings have no effect, but the user's code is a loss.
            if any(map(is_users, wanted.get(address, {}).values())):
                Problems.unrestored[name] = error_text(error)
            continue
        table, entries = LIBRARIES.table_of(owner), wanted.get(address, {})
        for key in present.get(address, {}).keys() - entries.keys() if table else ():
            put(owner, key, table.by_imports.get(key, table.at_import.get(key, Absent)))
        for key, value in entries.items():
            if type(value) is not Placeholder and type(key) is not Placeholder:
                with restoring(name, '.'.join((*address, str(key)))):
                    put(owner, key, value)
    Changes.is_due = True


def put(owner: Any, key: Any, value: object) -> None:
    entries = owner if isinstance(owner, dict) else namespace_of(owner)
    before = dict.get(entries, key, Absent)
    if isinstance(before, FUNCTIONS) and is_importable(before):
        ORIGINALS.setdefault((before.__module__, before.__qualname__), before)
    if value is before:
        return
    if isinstance(owner, type):
        type.__delattr__(owner, key) if value is Absent else type.__setattr__(owner, key, value)
        return
    # Past the methods of a subclass, which may convert the key.
    kind: Any = OrderedDict if isinstance(entries, OrderedDict) else dict
    kind.__delitem__(entries, key) if value is Absent else kind.__setitem__(entries, key, value)


@adapter('library-values', early=True, is_setting=True)
class LibraryValues:
    @staticmethod
    def take() -> dict:
        Changes.look()
        return dict(Changes.settings)

    @staticmethod
    def give(value: dict) -> None:
        Changes.is_due = True
        put_changes(value, LibraryValues.take(), state_name('library-values'))


@place(HOOKS)
class LibraryCode:
    # Once there were some, their absence is told too.
    had = False

    @staticmethod
    def take() -> dict:
        Changes.look()
        LibraryCode.had |= bool(Changes.code)
        return {'': None, **dict(sorted(Changes.code.items()))} if LibraryCode.had else {}

    @staticmethod
    def give(value: dict) -> None:
        LibraryCode.had = Changes.is_due = True
        Changes.look()
        put_changes({key: each for key, each in value.items() if key != ''}, Changes.code, HOOKS)
