"""The part of wire/ that completes what a class's own pickling leaves out."""

import contextlib
import functools
import importlib
import sys
import typing
from collections.abc import Callable
from typing import Any

from ..internals import set_alias_value, set_cursor_counts

SCALARS = (bool, int, float, complex, str, bytes)
# Python 3.12 and later
TypeAliasType: Any = getattr(typing, 'TypeAliasType', None)


def is_blank(value: Any) -> bool:
    if issubclass(type(value), dict):
        return not dict.__len__(value)
    return value is None or (type(value) in (list, tuple, set) and not value)


def set_whole(obj: Any, whole: tuple) -> None:
    """Sets the class's own state, then the attributes that it left out.

    What a library's `__setstate__` has rebuilt stays; for the user's classes the original wins.
    """
    state, setter, extra, is_users = whole
    if setter is not None:
        setter(obj, state)
    elif state is not None and hasattr(type(obj), '__setstate__'):
        obj.__setstate__(state)
    elif state is not None:
        state, slots = state if type(state) is tuple else (state, {})
        if state:
            vars(obj).update(state)
        for key, value in slots.items():
            setattr(obj, key, value)
    attributes = getattr(obj, '__dict__', None)
    for key, value in extra.items() if type(attributes) is dict else ():
        if is_users or is_blank(attributes.get(key)) or type(attributes[key]) in SCALARS:
            attributes[sys.intern(key) if type(key) is str else key] = value


def set_items(container: Any, content: tuple) -> None:
    """Fills a subclass of dict or list without calling the methods that it overrides."""
    items, state = content
    (dict.update if isinstance(container, dict) else list.extend)(container, items)
    set_whole(container, (state, None, {}, False))


def set_own_dict(obj: object, attributes: dict) -> None:
    object.__setattr__(obj, '__dict__', attributes)


def make_prepared(cls: type, names: tuple) -> object:
    """A bare instance of a class to which its metaclass adds `names` when it is first called."""
    if not all(name in vars(cls) for name in names):
        own = vars(cls).get('__init__')
        type.__setattr__(cls, '__init__', lambda self: None)
        try:
            with contextlib.suppress(TypeError):
                cls()
        finally:
            type.__setattr__(cls, '__init__', own) if own else type.__delattr__(cls, '__init__')
    return cls.__new__(cls)


def library_table(module: str, *path: str) -> Any:
    """A module, or a class, table or object of settings inside it."""
    return functools.reduce(getattr, path, importlib.import_module(module))


def ended_generator(name: str, qualname: str) -> Any:
    generator: Any = (each for each in ())
    generator.__name__, generator.__qualname__ = name, qualname
    generator.close()
    return generator


def ended_cursor(connection: Any, names: tuple, facts: dict) -> Any:
    """A cursor of SQLite without rows left. `facts` are its read-only attributes."""
    cursor = connection.cursor()
    if names:
        columns = ', '.join('null as "%s"' % name.replace('"', '""') for name in names)
        cursor.execute(f'select {columns} where 0')
    set_cursor_counts(cursor, facts['lastrowid'], facts['rowcount'])
    cursor.arraysize, cursor.row_factory = facts['arraysize'], facts['row_factory']
    return cursor


def make_alias(name: str, parameters: tuple, module: 'str | None') -> Any:
    """A `type` statement, whose value comes later because it may refer to the alias."""
    space = {'__name__': module, 'make': TypeAliasType, 'given': (name, Ellipsis),
             'parameters': parameters}
    return eval('make(*given, type_params=parameters)', space)


def set_alias(alias: Any, state: tuple) -> None:
    set_alias_value(alias, *state)


def with_64_bits(make: Callable, arguments: tuple) -> Any:
    """JAX would cut an array to 32 bits if its setting has changed since the array was made."""
    jax = importlib.import_module('jax')
    switches = jax if hasattr(jax, 'enable_x64') else importlib.import_module('jax.experimental')
    with switches.enable_x64(True):
        return make(*arguments)


def register_pytree(cls: type, functions: tuple, fields: 'tuple | None') -> None:
    """As a dataclass with these (data, static) fields, or else by its functions."""
    trees = importlib.import_module('jax.tree_util')
    # A standby may have the class from an earlier cell.
    with contextlib.suppress(ValueError):
        if fields is None:
            trees.register_pytree_node(cls, *functions)
            return
        named = [*fields[0], *fields[1]]
        dropped = [name for name in getattr(cls, '__dataclass_fields__', ()) if name not in named]
        trees.register_dataclass(cls, *fields, dropped)
