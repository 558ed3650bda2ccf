"""The part of wire/ that rebuilds objects of Keras, Numba, pydantic and `datasets`."""

import importlib
from typing import Any

from ..file_identity import identity_of_mapped
from .files import REPLACED, is_replaced
from .placeholders import Placeholder

# Files that recorded values refer to by name. When one is removed, its values are recorded again.
NAMED_FILES: set = set()


def set_each_plain(first: object, states: list) -> None:
    for obj, attributes in states:
        vars(obj).update(attributes)


def make_mapped_table(cls: type, state: dict) -> Any:
    if is_replaced(state['path']):
        return Placeholder(f'table in {state["path"]}', REPLACED)
    table: Any = object.__new__(cls)
    table.__setstate__(state)
    identity_of_mapped(table, table.path)
    NAMED_FILES.add(table.path)
    return table


def register_generic_model(cls: type) -> None:
    """Makes `Page[int]` return this class, if it is such a model of pydantic."""
    generic = vars(cls).get('__pydantic_generic_metadata__')
    if type(generic) is dict and generic.get('origin') is not None:
        origin, arguments = generic['origin'], generic['args']
        generics = importlib.import_module('pydantic._internal._generics')
        generics.set_cached_generic_type(origin, arguments, cls, origin, arguments)


def make_dispatcher(cls: Any, options: dict) -> Any:
    return cls._rebuild(**options, can_compile=True, sigs=[])


def set_dispatcher(dispatcher: Any, state: tuple) -> None:
    constants, signatures, can_compile = state
    dispatcher.compile = CompileWithConstants(dispatcher, constants)
    # Numba returns a function that this process has loaded before, which may refuse to compile.
    dispatcher._can_compile = True
    for signature in signatures:
        dispatcher.compile(signature)
    dispatcher._can_compile = can_compile


class CompileWithConstants:
    """Compiles a Numba function with the global variables that an earlier process compiled in."""

    def __init__(self, dispatcher: Any, constants: dict) -> None:
        self.dispatcher = dispatcher
        # The text of the argument types → the global variables by name.
        self.constants = constants

    def __call__(self, signature: Any) -> Any:
        types, _ = importlib.import_module('numba.core.sigutils').normalize_signature(signature)
        constants = self.constants.get(str(tuple(types)), {})
        variables = self.dispatcher.py_func.__globals__
        current = {name: variables[name] for name in constants if name in variables}
        variables.update(constants)
        try:
            return type(self.dispatcher).compile(self.dispatcher, signature)
        finally:
            variables.update(current)
            for name in constants.keys() - current.keys():
                del variables[name]
