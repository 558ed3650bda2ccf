"""The tables in which the files of libraries/ and process/ say how state is saved.

Classes and modules are given by name, so that the helper imports no library. The entry of a class
also applies to its subclasses.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

from .naming import full_name

# class → reducer(pickler, obj), which returns what `__reduce__` would, or NotImplemented
REDUCERS: dict[str, Callable] = {}
# class → has_ended(obj). An object that has ended is saved without its dead native parts.
ENDED: dict[str, Callable] = {}
# class → the only attributes that verification compares, where a reducer rebuilds the others
COMPARED: dict[str, tuple] = {}
# class → attributes that are not saved because its library makes them again, such as displays
TRANSIENT: dict[str, tuple] = {}
# Modules and packages whose threads, and marks in the command lines of children, that hold nothing
# of the user's and so do not pin the kernel.
SERVICE_THREADS: set[str] = set()
SERVICE_PROCESSES: set[bytes] = set()
# A program or Python module that only shows files → its name. Its end gets a note, not the stop.
VIEWERS: dict[bytes, str] = {}
# Modules whose global variables belong to this process, whoever assigns to them.
UNWATCHED_MODULES: set[str] = set()
# Environment variables that describe this process or its children, and are not saved.
PROCESS_VARIABLES: set[str] = set()
# Called before the first cell after a load. Other processes may have changed files meanwhile.
ON_TAKEOVER: list[Callable[[], None]] = []
# module → function of that module, which yields (name, getter, setter) for each native setting
ACCESSORS: dict[str, Callable] = {}
Accessors = Iterator[tuple]
# (name, take, give, whether it is restored before the variables), in the order of registration
ADAPTERS: list[tuple] = []
SETTINGS: dict[str, Callable] = {}
ABSENT = None
# name → an object with `take` and `give`; see process/attached.py
PLACES: dict[str, Any] = {}
# (module, '', name) for each variable of the user's modules that the current capture saves whole
MODULE_VARIABLES: set[tuple[str, str, str]] = set()


def entry_for(table: dict[str, Any], cls: type) -> Any:
    """The entry of the nearest base class that has one, or None."""
    return next((table[name] for name in map(full_name, cls.__mro__) if name in table), None)


def registers(table: dict[str, Any], *names: str) -> Callable:
    def register(entry: Any) -> Any:
        table.update(dict.fromkeys(names, entry))
        return entry

    return register


def reduces(*classes: str) -> Callable:
    return registers(REDUCERS, *classes)


def settings_of(*modules: str) -> Callable:
    return registers(ACCESSORS, *modules)


def place(name: str) -> Callable:
    """Registers a class with static take() → dict and give(dict), for the user's objects."""
    return registers(PLACES, name)


def adapter(name: str, early: bool = False, is_setting: bool = False) -> Callable:
    """Registers a class with static take() → plain value or ABSENT, and give(value).

    A setting is restored again after set-up calls were repeated, since those may overwrite it.
    """

    def register(cls: Any) -> Any:
        ADAPTERS.append((name, cls.take, cls.give, early))
        if is_setting:
            SETTINGS[name] = cls.give
        return cls

    return register
