"""What else in a module holds one of its variables, as `def train(config=CONFIG)` does.

Restoring CONFIG replaces the object, so its holders must get the new one too. A holder is a
function or a `functools.partial`: other objects are saved together with what they hold.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from functools import partial
from types import FunctionType
from typing import Any

# Values of these types lose their identity in a pickle, or have it by chance.
WITHOUT_IDENTITY = frozenset((type(None), bool, int, float))
MOST_DEPTH = 3
MOST_ENTRIES = 1_000


def unwrapped(value: Any) -> Any:
    """Looks through method types and `functools.wraps`, without running any code of the value."""
    if type(value) in (staticmethod, classmethod):
        value = value.__func__
    for _ in range(MOST_DEPTH):
        if type(value) is FunctionType:
            value = vars(value).get('__wrapped__', value)
    return value


def positional_defaults(function: FunctionType) -> dict[str, object]:
    names = function.__code__.co_varnames[:function.__code__.co_argcount]
    return dict(zip(reversed(names), reversed(function.__defaults__ or ())))


def cells_of(function: FunctionType) -> dict[str, Any]:
    return dict(zip(function.__code__.co_freevars, function.__closure__ or ()))


def enclosed_by(value: object) -> dict[str, Any]:
    """The variables of a function's closure. Empty for any other value."""
    found = {}
    if type(value) is FunctionType and value.__closure__:
        for name, cell in cells_of(value).items():
            with contextlib.suppress(ValueError):
                found[name] = cell.cell_contents
    return found


def held_by(value: object) -> dict[str, object]:
    """By the name of the parameter or enclosed variable. Empty if it is no holder."""
    holder, held = unwrapped(value), {}
    if type(holder) is FunctionType:
        if holder.__defaults__ or holder.__kwdefaults__ or holder.__closure__:
            held = {**positional_defaults(holder), **(holder.__kwdefaults__ or {})}
            held.update(enclosed_by(holder))
    elif type(holder) is partial:
        held = {**{str(at): each for at, each in enumerate(holder.args)}, **holder.keywords}
    return {name: each for name, each in held.items() if type(each) not in WITHOUT_IDENTITY}


def put_held(value: object, name: str, held: object, shared: set[int]) -> None:
    """Does nothing if the holder no longer has one of `shared` there, as after an edit."""
    holder, former = unwrapped(value), held_by(value)
    if name not in former or id(former[name]) not in shared:
        return
    if type(holder) is partial and name.isdigit():
        given = (*holder.args[:int(name)], held, *holder.args[int(name) + 1:])
        vars(partial)['__setstate__'](holder, (holder.func, given, holder.keywords, vars(holder)))
    elif type(holder) is partial:
        holder.keywords[name] = held
    elif name in cells_of(holder):
        cells_of(holder)[name].cell_contents = held
    elif holder.__kwdefaults__ and name in holder.__kwdefaults__:
        holder.__kwdefaults__[name] = held
    else:
        holder.__defaults__ = tuple(reversed({**positional_defaults(holder), name: held}.values()))


def ids_within(values: Iterable[object], depth: int = MOST_DEPTH) -> set[int]:
    """The ids of the values, and of those in small dictionaries among them."""
    found = set()
    for value in values:
        found.add(id(value))
        if depth and type(value) is dict and len(value) <= MOST_ENTRIES:
            found |= ids_within(value.values(), depth - 1)
    return found
