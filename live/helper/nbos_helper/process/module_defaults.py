"""Default arguments that are a module's own objects, as in `def train(config=CONFIG)`.

Restoring CONFIG replaces the object, so the function must get the new one too.
"""

from __future__ import annotations

from collections.abc import Iterable
from types import FunctionType
from typing import Any

# Values of these types lose their identity in a pickle, or have it by chance.
WITHOUT_IDENTITY = frozenset((type(None), bool, int, float))
MOST_DEPTH = 3
MOST_ENTRIES = 1_000


def function_in(value: Any) -> FunctionType | None:
    """Looks through method types and `functools.wraps`, without running any code of the value."""
    if type(value) in (staticmethod, classmethod):
        value = value.__func__
    for _ in range(MOST_DEPTH):
        if type(value) is FunctionType:
            value = vars(value).get('__wrapped__', value)
    return value if type(value) is FunctionType else None


def positional_defaults(function: FunctionType) -> dict[str, object]:
    names = function.__code__.co_varnames[:function.__code__.co_argcount]
    return dict(zip(reversed(names), reversed(function.__defaults__ or ())))


def defaults_of(value: object) -> list[tuple[str, object]]:
    """(parameter, its default) if the value is a function."""
    function = function_in(value)
    if function is None or not (function.__defaults__ or function.__kwdefaults__):
        return []
    defaults = {**positional_defaults(function), **(function.__kwdefaults__ or {})}
    return [(name, each) for name, each in defaults.items() if type(each) not in WITHOUT_IDENTITY]


def set_default(value: object, parameter: str, default: object, shared: set[int]) -> None:
    """Does nothing if the parameter's default is not among `shared`, as after an edit."""
    function, former = function_in(value), dict(defaults_of(value))
    if function is None or parameter not in former or id(former[parameter]) not in shared:
        return
    if function.__kwdefaults__ and parameter in function.__kwdefaults__:
        function.__kwdefaults__[parameter] = default
    else:
        defaults = {**positional_defaults(function), parameter: default}
        function.__defaults__ = tuple(reversed(defaults.values()))


def ids_within(values: Iterable[object], depth: int = MOST_DEPTH) -> set[int]:
    """The ids of the values, and of those in small dictionaries among them."""
    found = set()
    for value in values:
        found.add(id(value))
        if depth and type(value) is dict and len(value) <= MOST_ENTRIES:
            found |= ids_within(value.values(), depth - 1)
    return found
