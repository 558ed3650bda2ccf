"""What the functions of a module hold: defaults, closures and attributes.

Restoring CONFIG replaces the object, so a holder such as `def train(config=CONFIG)` must get the
new one too. A function may also have state of its own, as a decorator that counts calls has.
"""

from __future__ import annotations

import ast
import contextlib
import dis
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache, partial, singledispatchmethod
from types import CodeType, FunctionType, MappingProxyType
from typing import Any, NamedTuple

from ..cell_names import no_syntax_warnings
from ..library_tables import namespace_of
from ..namespace.salvage import can_change
from ..naming import is_users_module

# Values of these types lose their identity in a pickle, or have it by chance.
WITHOUT_IDENTITY = frozenset((type(None), bool, int, float))
LITERAL_PARTS = (ast.Constant, ast.Tuple, ast.Load, ast.UnaryOp, ast.unaryop)
IMMUTABLE = frozenset((bool, int, float, complex, str, bytes, tuple, frozenset, type(None)))
MOST_DEPTH = 3
MOST_ENTRIES = 1_000
MAX_LAYERS = 8
# Begins the name of a part of a function's own state.
STATE = '@'


class Text(NamedTuple):
    """Facts about the source of a module."""

    checksum: int
    words: frozenset[str]
    # The parameters and fields whose default is no literal, and may differ at the next import.
    computed: frozenset[str]


def computed_defaults(source: bytes) -> frozenset[str]:
    defaults: list[tuple[str, ast.expr | None]] = []
    with contextlib.suppress(SyntaxError, ValueError, RecursionError), no_syntax_warnings():
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.arguments):
                positional = reversed([*node.posonlyargs, *node.args])
                pairs = [*zip(positional, reversed(node.defaults)),
                         *zip(node.kwonlyargs, node.kw_defaults)]
                defaults += [(parameter.arg, value) for parameter, value in pairs]
            elif isinstance(node, ast.AnnAssign) and isinstance(node.target, ast.Name):
                defaults.append((node.target.id, node.value))
    return frozenset(name for name, value in defaults if value and not all(
        isinstance(each, LITERAL_PARTS) for each in ast.walk(value)))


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
    else:
        put_in_function(holder, name, held)


def put_in_function(holder: FunctionType, name: str, held: object) -> None:
    if name in cells_of(holder):
        cells_of(holder)[name].cell_contents = held
    elif holder.__kwdefaults__ and name in holder.__kwdefaults__:
        holder.__kwdefaults__[name] = held
    else:
        holder.__defaults__ = tuple(reversed({**positional_defaults(holder), name: held}.values()))


def layers_of(value: Any) -> list[FunctionType]:
    """The user's functions among this one and those that it wraps or encloses."""
    found, waiting = [], [value]
    while waiting and len(found) < MAX_LAYERS:
        each = waiting.pop(0)
        each = each.__func__ if type(each) in (staticmethod, classmethod) else each
        if type(each) is FunctionType and each not in found:
            found.append(each)
            waiting += [vars(each).get('__wrapped__'), *enclosed_by(each).values()]
    return [each for each in found if is_users_module(each.__globals__.get('__name__'))]


@lru_cache(4096)
def assigned_cells(code: CodeType) -> frozenset[str]:
    """The enclosed variables that a function, or one inside it, assigns with `nonlocal`."""
    names = {each.argval for each in dis.get_instructions(code) if each.opname == 'STORE_DEREF'}
    inner = [assigned_cells(each) for each in code.co_consts if type(each) is CodeType]
    return frozenset(names.union(*inner).intersection(code.co_freevars))


def changing_cells(function: FunctionType) -> dict[str, object]:
    return {name: each for name, each in enclosed_by(function).items()
            if can_change(each) or name in assigned_cells(function.__code__)}


def cache_of(value: Any) -> Mapping | None:
    """The cache that a library's decorator shows as an attribute, as that of cachetools does."""
    names = namespace_of(value)
    if '__wrapped__' not in names or not issubclass(type(names.get('cache')), Mapping):
        return None
    is_users = type(value) is FunctionType and is_users_module(value.__globals__.get('__name__'))
    return None if is_users else names['cache']


def dispatcher_of(value: Any) -> Any:
    """The function of `functools.singledispatch` that this is or has, or None."""
    value = value.dispatcher if type(value) is singledispatchmethod else value
    is_one = type(value) is FunctionType and type(vars(value).get('registry')) is MappingProxyType
    return value if is_one and 'register' in vars(value) else None


def state_of(value: Any, text: Text) -> Iterator[tuple[str, object]]:
    """(part, value) for all that calls of a function can change in it.

    A default is named with the checksum of its module, so that an edit of it takes effect. An
    attribute that neither the module nor the function names is a decorator's description.
    """
    if type(value) is FunctionType and not (
            value.__closure__ or value.__defaults__ or value.__kwdefaults__ or vars(value)):
        return
    if (cache := cache_of(value)) is not None:
        yield f'{STATE}0 cache results', cache
    for at, function in enumerate(layers_of(value)):
        defaults = {**positional_defaults(function), **(function.__kwdefaults__ or {})}
        tables = {
            'cell': changing_cells(function),
            f'default-{text.checksum}': {
                name: each for name, each in defaults.items()
                if can_change(each) or name in text.computed and type(each) in IMMUTABLE},
            'attribute': {name: each for name, each in vars(function).items() if name[:2] != '__'
                          and (name in text.words or name in function.__code__.co_names)},
        }
        yield from ((f'{STATE}{at} {kind} {name}', each)
                    for kind, table in tables.items() for name, each in table.items())


def put_state(value: Any, part: str, held: object, checksum: int) -> None:
    """Does nothing if an edit has removed the part."""
    at, kind, name = part.removeprefix(STATE).split(' ', 2)
    if kind == 'cache' and (former := cache_of(value)) is not None:
        value.cache = held
        for cell in [key for key, each in enclosed_by(value).items() if each is former]:
            put_in_function(value, cell, held)
    if kind == 'dispatch' and (dispatcher := dispatcher_of(value)) and isinstance(held, dict):
        for cls, implementation in held.items():
            dispatcher.register(cls, implementation)
    for function in layers_of(value)[int(at):][:1]:
        if kind == 'attribute':
            vars(function)[name] = held
        elif kind == f'default-{checksum}' or kind == 'cell' and name in cells_of(function):
            put_in_function(function, name, held)


def stateful_closures(values: Iterable[Any]) -> set[int]:
    """The ids of the functions that a factory has made around a variable which changes.

    No import finds these by name, so they are saved whole, like those of the notebook.
    """
    made = [each for each in values if type(each) is FunctionType and each.__closure__
            and '<locals>' in each.__qualname__ and each in layers_of(each)]
    changing = {id(cells_of(each)[name]) for each in made for name in changing_cells(each)}
    return {id(each) for each in made if not changing.isdisjoint(map(id, each.__closure__ or ()))}


def ids_within(values: Iterable[object], depth: int = MOST_DEPTH) -> set[int]:
    """The ids of the values, and of those in small dictionaries among them."""
    found = set()
    for value in values:
        found.add(id(value))
        if depth and type(value) is dict and len(value) <= MOST_ENTRIES:
            found |= ids_within(value.values(), depth - 1)
    return found
