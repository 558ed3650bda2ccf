"""Finds objects that an untested library pickles with code of its own.

That code decides what is kept: an RDKit molecule drops its properties. No comparison can show the
loss, because the state may lie in native memory.
"""

from __future__ import annotations

import copyreg
import enum
from collections.abc import Callable
from typing import Any

from ..naming import class_name, is_of_library, is_of_package, type_name
from ..support import REDUCERS, entry_for
from ..tested_libraries import TESTED
from .side_effects import PICKLING_METHODS

LOADING_METHODS = ('__setstate__', '__reduce__', '__reduce_ex__')


def pickling_packages(cls: type) -> list[str]:
    """The installed packages whose own code pickles the objects of a class."""
    if issubclass(cls, (type, enum.Enum)) or entry_for(REDUCERS, cls) is not None:
        return []
    modules = [type_name(base, '__module__') for base in cls.__mro__[:-1]
               if not vars(base).keys().isdisjoint(PICKLING_METHODS)
               or base is cls and cls in copyreg.dispatch_table]
    return [name.partition('.')[0].lstrip('_') for name in modules if is_of_package(name)]


def deciding_package(cls: type) -> str:
    """The untested package whose code pickles the objects of a class, or ''."""
    return next((name for name in pickling_packages(cls) if name not in TESTED), '')


def is_loaded_by_user(cls: type) -> bool:
    """Whether code of the user's runs when an object of this class is loaded."""
    return not issubclass(cls, (type, enum.Enum)) and any(
        (base in copyreg.dispatch_table or not vars(base).keys().isdisjoint(LOADING_METHODS))
        and not is_of_library(base) for base in cls.__mro__[:-1])


def noting_opaque(cls: type, handler: Callable | None) -> Callable | None:
    """Wraps `handler` to note in the findings that untested code pickles or loads `cls`."""
    package = deciding_package(cls)
    if not package and not is_loaded_by_user(cls):
        return handler
    found = package, class_name(cls)

    def noting(pickler: Any, obj: object) -> Any:
        pickler.findings.load_runs_code = True
        if package:
            pickler.findings.opaque.add(found)
        return NotImplemented if handler is None else handler(pickler, obj)

    vars(noting)['wraps'] = handler
    return noting
