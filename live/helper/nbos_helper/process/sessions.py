"""State that libraries keep for the whole process, and that cannot move. It pins the kernel."""

import functools
from collections.abc import Callable
from typing import Any

from .. import problems
from ..library_tables import LIBRARIES
from ..naming import loaded
from ..pickling.refused import StaysBehind
from ..support import PLACES

# Functions that change native state which cannot be read back, by module.
WATCHED: dict[str, tuple] = {}
# The packages of those functions that have been called.
CALLED: set = set()
# package → function(result, keyword arguments), which hears of each watched call.
LISTENERS: dict[str, Callable] = {}


class Session:
    """A place that holds a `StaysBehind` while `is_open(module)` is true."""

    def __init__(self, module: str, what: str, is_open: Callable[[Any], object]) -> None:
        self.module, self.is_open = module, is_open
        self.state = {'': StaysBehind(what, 'it cannot be saved')}

    def take(self) -> dict:
        module = loaded(self.module)
        return self.state if module is not None and self.is_open(module) else {}

    def give(self, value: dict) -> None:
        """Nothing of it arrives."""


def watch_calls() -> None:
    for name in [name for name in WATCHED if loaded(name) is not None]:
        functions = vars(loaded(name))
        for key in functions.keys() & WATCHED.pop(name):
            functions[key] = noting_calls(name, key, functions[key])


def noting_calls(module: str, name: str, function: Callable) -> Callable:
    @functools.wraps(function)
    def noting(*arguments: Any, **options: Any) -> Any:
        package = module.partition('.')[0]
        CALLED.add(package)
        result = function(*arguments, **options)
        if package in LISTENERS:
            with problems.losing(problems.MAY_LOSE_SETTINGS):
                LISTENERS[package](result, options)
        return result

    # A variable that holds the wrapper is then pickled by this name.
    noting.__module__, noting.__qualname__ = module, name
    return noting


def session(name: str, module: str, what: str) -> Callable:
    """Registers `is_open(module)`. `name` is the call by which users start the session."""

    def register(is_open: Callable) -> Callable:
        PLACES[name] = Session(module, what, is_open)
        return is_open

    return register


LIBRARIES.after_import.append(watch_calls)
