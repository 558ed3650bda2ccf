"""Reads the object that `lazy import` binds to a name, from Python 3.15 on, without importing."""

from __future__ import annotations

import gc
import sys
import types
from typing import NamedTuple

from .naming import loaded, module_names

LAZY_IMPORT: type | None = getattr(types, 'LazyImportType', None)


class LazyImport(NamedTuple):
    """`lazy from MODULE import NAME`, `lazy import MODULE as alias`, or `lazy import MODULE`."""

    module: str
    name: str
    has_alias: bool

    def path(self) -> str:
        return f'{self.module}.{self.name}' if self.name else self.module


def lazy_mode() -> str:
    """`all` if an import without the word `lazy` is lazy too, as with PYTHON_LAZY_IMPORTS=all."""
    return vars(sys)['get_lazy_imports']() if LAZY_IMPORT else 'normal'


def read_lazy_import(lazy: object) -> LazyImport:
    """It has no attributes. It holds its module, or another lazy import and an attribute of it."""
    attributes = []
    while True:
        held = {type(each): each for each in gc.get_referents(lazy)}
        if LAZY_IMPORT not in held:
            break
        attributes.append(held[str])
        lazy = held[LAZY_IMPORT]
    # Only `from` gives the import a tuple of names.
    is_from = bool(held.get(tuple))
    return LazyImport(held[str], attributes[0] if is_from else '', bool(attributes) and not is_from)


def has_resolved_to(lazy: object, value: object) -> bool:
    """Whether `value` has replaced a lazy import through its first use, and not by assignment."""
    if type(lazy) is not LAZY_IMPORT:
        return False
    module, name, has_alias = read_lazy_import(lazy)
    if not name:
        return value is sys.modules.get(module if has_alias else module.partition('.')[0], lazy)
    return value is module_names(loaded(module)).get(name, lazy)
