"""Loads the intact entries of a place whose pickle fails as a whole.

A place, such as the patches of libraries, has many unrelated entries in one pickle. Here an object
that fails to load becomes `Broken`, and only the entries that lead to it stay unloaded.
"""

from __future__ import annotations

import contextlib
import enum
import gc
import io
import logging
import pickle
import sys
import types
from collections.abc import Callable
from typing import Any

from ..naming import is_of_library, module_names
from ..pickling.shared_nans import nan_of

FUNCTIONS = (types.FunctionType, types.BuiltinFunctionType)


class Broken(dict):
    """Accepts the items and the state that the pickle has for the object that it replaces."""

    __hash__ = object.__hash__
    __eq__ = object.__eq__

    def __init__(self, operands: list) -> None:
        self.operands = operands

    def hold(self, value: object) -> None:
        self.operands.append(value)

    append = extend = add = __setstate__ = hold


def tolerating(opcode: bytes, count: int) -> Callable:
    """Wraps the handler of an opcode that replaces `count` operands with one object."""
    load = pickle._Unpickler.dispatch[opcode[0]]

    def load_or_break(self: Any) -> None:
        at = len(self.stack) - count
        operands = self.stack[at:]
        arguments = operands[1] if opcode != pickle.BUILD and type(operands[1]) is tuple else ()
        # The caller has the error, from its attempt to load the whole pickle.
        with contextlib.suppress(Exception):
            if Broken not in map(type, arguments):
                return load(self)
        if opcode == pickle.BUILD:
            self.incomplete.append(operands[0])
        self.stack[at:] = [Broken(operands if opcode == pickle.BUILD else list(arguments))]

    return load_or_break


class Salvager(pickle._Unpickler):
    def __init__(self, body: bytes, buffers: list, find_class: Callable) -> None:
        super().__init__(io.BytesIO(body), buffers=buffers)
        self.find_class = find_class
        self.persistent_load = nan_of
        # Objects that were created, but did not get their state.
        self.incomplete: list = []
        # The failed calls of state setters, each with the object and its state.
        self.lost_states: list[Broken] = []

    def pop_result(self) -> None:
        """Pickle pops the result of a state setter, whose first argument is the object."""
        if self.stack and type(self.stack[-1]) is Broken:
            self.incomplete += self.stack[-1].operands[:1]
            self.lost_states.append(self.stack[-1])
        self.load_pop()

    dispatch = {
        **pickle._Unpickler.dispatch, pickle.POP[0]: pop_result,
        pickle.NEWOBJ_EX[0]: tolerating(pickle.NEWOBJ_EX, 3),
        **{opcode[0]: tolerating(opcode, 2)
           for opcode in (pickle.STACK_GLOBAL, pickle.REDUCE, pickle.NEWOBJ, pickle.BUILD)},
    }

    def reach(self, value: object, boundary: set[int]) -> dict[int, object]:
        """The objects that a value holds, by id."""
        states = {id(each.operands[0]): each for each in self.lost_states if each.operands}
        found, waiting = {}, [value]
        while waiting:
            each = waiting.pop()
            is_imported = issubclass(type(each), type) and is_of_library(each)
            if id(each) not in found and id(each) not in boundary and not is_imported:
                found[id(each)] = each
                waiting += [*gc.get_referents(each), states.get(id(each))]
        return found

    def unloadable(self, values: dict[Any, object]) -> set[Any]:
        """The keys of the broken values, and of those that share a mutable object with them.

        Loaded at different times, two such values would each get their own copy of that object.
        """
        # The search does not leave the pickle through the global variables of functions.
        boundary = {id(module_names(each)) for each in list(sys.modules.values())}
        reached = {key: self.reach(each, boundary) for key, each in values.items()}
        incomplete = set(map(id, self.incomplete))
        mutable = {id(each) for each in self.memo.values() if can_change(each)}
        found = {key for key, objects in reached.items()
                 if not incomplete.isdisjoint(objects) or Broken in map(type, objects.values())}
        added = found
        while added:
            shared = mutable.intersection(at for key in added for at in reached[key])
            added = {key for key in reached.keys() - found if not shared.isdisjoint(reached[key])}
            found = found | added
        return found


def can_change(obj: object) -> bool:
    """Whether `obj` counts as mutable. Classes, modules and values hashed by content do not."""
    is_shared = issubclass(type(obj), (type, types.ModuleType, enum.Enum, logging.Logger, Broken))
    is_hashed_by_content = type(obj).__hash__ not in (None, object.__hash__)
    return not (is_shared or is_hashed_by_content or type(obj) in FUNCTIONS)
