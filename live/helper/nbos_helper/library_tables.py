"""The tables in which loaded libraries keep their state, each with a copy from its import.

A table is the namespace of a module or public class, a module's dict, or an object of settings.
Comparing a table with its copy shows what has changed since, whoever changed it and however.
"""

import contextlib
import gc
import itertools
import re
import sys
import types
from collections import OrderedDict, defaultdict
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from .class_making import HEAP_TYPE
from .dict_versions import DictVersions, differing
from .import_watch import AroundModule, is_initializing, watch_imports
from .internals import addresses
from .naming import EXPORTS, is_installed, is_of_library, module_names, modules_stamp, type_name
from .problems import MAY_LOSE_SETTINGS, losing
from .support import UNWATCHED_MODULES

SETTINGS_NAME = re.compile('setting|config|option|opts|defaults', re.IGNORECASE)
REGISTRY_NAME = re.compile('regist', re.IGNORECASE)
CACHE_NAME = re.compile('cache|memo|seen|visited', re.IGNORECASE)
# The usual name of a class's dict that all instances use as their attributes.
SHARED_STATE = '_shared_state'
DICTS = (dict, OrderedDict, defaultdict)
# Larger dicts are data.
MOST_ENTRIES = 2_000
# Tables that are checked together, in C.
GROUP = 256
NO_ENTRIES: Mapping = types.MappingProxyType({})


def fingerprint(dicts: tuple) -> int:
    return addresses(gc.get_referents(*dicts))


class Table:
    """`address` is the module's name and the attributes that lead from there to the table."""

    __slots__ = ('address', 'entries', 'at_import', 'by_imports', 'is_namespace', 'seen')

    def __init__(self, address: tuple, entries: dict, is_namespace: bool) -> None:
        self.address = address
        self.entries = entries
        self.at_import = entries.copy() if type(entries) is dict else dict(dict.items(entries))
        # Entries that later imports have set; see `repeating_imports`.
        self.by_imports: Mapping = NO_ENTRIES
        self.is_namespace = is_namespace
        self.seen: int | None = None


class Group:
    def __init__(self, tables: list) -> None:
        self.tables = tables
        self.dicts = tuple(table.entries for table in tables)
        self.versions = DictVersions(self.dicts)
        self.tracked = [tables[at] for at in self.versions.tracked]
        self.untracked = [tables[at] for at in self.versions.untracked]
        self.untracked_dicts = tuple(table.entries for table in self.untracked)
        self.seen = self.read()
        # Tables that had changed before they came into this group.
        self.pending: list[Table] = []

    def read(self) -> tuple[bytes, int]:
        return self.versions.read(), fingerprint(self.untracked_dicts)

    def take_candidates(self) -> list[Table]:
        """The tables that may have changed since the last call.

        Some table changes in almost every cell, and must not make its whole group a candidate.
        """
        before, self.seen = self.seen, self.read()
        found, self.pending = self.pending, []
        if self.seen[0] != before[0]:
            found += itertools.compress(self.tracked, differing(before[0], self.seen[0]))
        return found + self.untracked if self.seen[1] != before[1] else found


class LibraryTables:
    """There is one, `LIBRARIES`. It watches nothing until `start` is called."""

    def __init__(self) -> None:
        self.groups: list[Group] = []
        # id of the entries → their table
        self.tables: dict[int, Table] = {}
        # Tables that imports add to, each with its size when the running import began.
        self.registries: dict[Table, int] = {}
        # Changed tables that `changed` has yet to return.
        self.unread: list[Table] = []
        self.modules: set[str] = set()
        self.stamp: object = None
        self.ignored: frozenset = frozenset()
        # Called before each import, and after each one that loaded something.
        self.before_import: list[Callable[[], None]] = []
        self.after_import: list[Callable[[], None]] = []
        # Called after each import, even if the number of modules is the same, as after a reload.
        self.after_import_or_reload: list[Callable[[], None]] = []
        # Given the name of each module, nested or not. What it returns is called after the import.
        self.around_module: AroundModule = lambda name: None
        self.before_module: list[Callable[[str], None]] = []

    def start(self, ignored_packages: frozenset) -> None:
        """Of the modules that are loaded already, only namespaces and classes are watched.

        A cell often imports a library and sets it up at once, so a copy cannot wait for its end.
        """
        self.ignored = ignored_packages
        self.adopt(is_deep=False)
        watch_imports(self.begin_import, self.begin_module, self.end_import)

    def begin_import(self) -> None:
        self.registries = {table: dict.__len__(table.entries) for table in self.registries}
        for callback in self.before_import:
            with losing(MAY_LOSE_SETTINGS):
                callback()

    def begin_module(self, name: str) -> 'Callable[[], None] | None':
        for callback in self.before_module:
            callback(name)
        return self.around_module(name)

    def end_import(self) -> None:
        """What an import has registered is no change: every process that imports it has that."""
        for table, size in self.registries.items():
            if dict.__len__(table.entries) > size:
                table.at_import.update(list(dict.items(table.entries))[size:])
        self.adopt()
        for callback in self.after_import_or_reload:
            callback()

    def adopt(self, is_deep: bool = True) -> None:
        """Copies the tables of the modules that were loaded since the last call."""
        if modules_stamp() == self.stamp:
            return
        self.stamp = modules_stamp()
        found = []
        for name in sorted(sys.modules.keys() - self.modules, key=str):
            module = sys.modules.get(name)
            is_module = issubclass(type(module), types.ModuleType)
            names = object.__getattribute__(module, '__dict__') if is_module else {}
            if is_initializing(names):
                self.stamp = None
                continue
            self.modules.add(name)
            if self.is_library(name, names):
                found += self.tables_of(name, names, is_deep)
        if self.groups and len(self.groups[-1].tables) < GROUP and found:
            last = self.groups.pop()
            self.groups.append(Group(last.tables + found[:GROUP]))
            self.groups[-1].pending = last.take_candidates()
            found = found[GROUP:]
        self.groups += [Group(found[at:at + GROUP]) for at in range(0, len(found), GROUP)]
        for callback in self.after_import:
            callback()

    def is_library(self, name: str, names: dict) -> bool:
        if names.get('__spec__') is None or name.partition('.')[0] in self.ignored:
            return False
        file = names.get('__file__')
        return name not in UNWATCHED_MODULES and (not isinstance(file, str) or is_installed(file))

    def tables_of(self, module: str, names: dict, is_deep: bool) -> Iterator[Table]:
        yield from self.new_table((module,), names, True)
        for name, value in list(names.items()):
            kind = type(value)
            if not is_deep and not issubclass(kind, type):
                continue
            if kind is types.FunctionType or type(name) is not str or name[:2] == '__':
                continue
            if name.endswith('_MAPPING') and not issubclass(kind, (type, types.ModuleType)):
                # The Auto classes of transformers register into an attribute of their mappings.
                for key, part in list(namespace_of(value).items()):
                    if type(part) is dict and not part and type(key) is str:
                        yield from self.new_table((module, name, key), part, False)
            if kind in DICTS or issubclass(kind, dict) and REGISTRY_NAME.search(name):
                if not CACHE_NAME.search(name):
                    yield from self.new_table((module, name), value, False)
            elif issubclass(kind, type):
                if is_deep and is_made_by_factory(value):
                    EXPORTS.setdefault(id(value), (module, name))
                # Most classes are private, and each one makes every look take longer.
                if '._' not in module and name[0] != '_':
                    yield from self.tables_of_class((module, name), value)
            elif kind is not types.ModuleType and SETTINGS_NAME.search(name):
                attributes = namespace_of(value)
                # An object that has only its class's defaults so far has an empty dict of its own.
                if attributes is namespace_of(value):
                    EXPORTS.setdefault(id(value), (module, name))
                    yield from self.new_table((module, name), attributes, True)

    def tables_of_class(self, address: tuple, cls: type) -> Iterator[Table]:
        attributes = namespace_of(cls)
        package = str(attributes.get('__module__')).partition('.')[0]
        is_own = package == address[0].partition('.')[0]
        if not is_own or not cls.__flags__ & HEAP_TYPE or id(attributes) in self.tables:
            return
        yield from self.new_table(address, attributes, True)
        for name, value in attributes.items():
            if type(value) is dict and type(name) is str and (
                    SETTINGS_NAME.search(name) or name.endswith(SHARED_STATE)):
                yield from self.new_table((*address, name), value, False)

    def new_table(self, address: tuple, entries: dict, is_namespace: bool) -> Iterator[Table]:
        is_data = not is_namespace and dict.__len__(entries) > MOST_ENTRIES
        if id(entries) not in self.tables and not is_data:
            table = self.tables[id(entries)] = Table(address, entries, is_namespace)
            if not is_namespace and REGISTRY_NAME.search(address[-1]):
                self.registries[table] = dict.__len__(entries)
            yield table

    def changed(self) -> Iterator[Table]:
        """Every table that has changed since the last call, and maybe some that have not."""
        self.adopt()
        while self.unread:
            yield self.unread.pop()
        for group in self.groups:
            for table in group.take_candidates():
                before, table.seen = table.seen, fingerprint((table.entries,))
                if before is None and type(table.entries) is dict:
                    before = fingerprint((table.at_import,))
                if table.seen != before:
                    yield table

    @contextlib.contextmanager
    def repeating_imports(self) -> Iterator[None]:
        """Remembers what the enclosed imports set, so that loading a state does not remove it.

        A cell's single import is repeated module by module. So this process copies a table
        earlier than the first process did, before other modules have added their entries.
        """
        earlier = list(set(self.changed()))
        before = {table: dict(dict.items(table.entries))
                  for table in self.tables.values() if table.seen is not None}
        try:
            yield
        finally:
            changed = list(self.changed())
            self.unread = earlier + changed
            for table in changed:
                old = before.get(table, table.at_import)
                added = {key: value for key, value in list(dict.items(table.entries))
                         if old.get(key, old) is not value}
                table.by_imports = {**table.by_imports, **added}

    def address_of(self, entries: object) -> 'tuple | None':
        table = self.tables.get(id(entries))
        return None if table is None else table.address

    def table_of(self, owner: object) -> 'Table | None':
        return self.tables.get(id(owner if isinstance(owner, dict) else namespace_of(owner)))


def is_made_by_factory(cls: type) -> bool:
    """Whether a library's class is missing from the module that it names as its own."""
    home = module_names(sys.modules.get(type_name(cls, '__module__')))
    return home.get(type_name(cls)) is not cls and '__file__' in home and is_of_library(cls)


def namespace_of(owner: Any) -> dict:
    """The dict of a class, module or object itself, without a call of its code."""
    if issubclass(type(owner), type):
        # Python 3.9 has native classes that get their dict only at their first use.
        return (gc.get_referents(type.__dict__['__dict__'].__get__(owner)) or [{}])[0]
    try:
        attributes = object.__getattribute__(owner, '__dict__')
    except Exception:
        return {}
    return attributes if type(attributes) is dict else {}


LIBRARIES = LibraryTables()
