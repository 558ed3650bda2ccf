"""Loads the intact entries of a place whose pickle fails as a whole.

A place, such as the patches of libraries, has many unrelated entries in one pickle. Here an object
that fails to load becomes `Broken`, and only the entries that lead to it are dropped.
"""

from __future__ import annotations

import contextlib
import gc
import io
import pickle
import sys
from collections.abc import Callable
from typing import Any

from ..naming import is_of_library, module_names

# The patches of libraries are dicts of dicts. Deeper dicts are values, and stay whole or go.
NESTED_PLACES: set[str] = set()


class Broken(dict):
    """Accepts the items and the state that the pickle has for the object that it replaces."""

    __hash__ = object.__hash__
    __eq__ = object.__eq__

    def __init__(self, operands: list) -> None:
        self.operands = operands

    def ignore(self, value: object) -> None:
        pass

    append = extend = add = __setstate__ = ignore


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
        self.stack[at:] = [Broken(list(arguments))]

    return load_or_break


class Salvager(pickle._Unpickler):
    def __init__(self, body: bytes, buffers: list, find_class: Callable) -> None:
        super().__init__(io.BytesIO(body), buffers=buffers)
        self.find_class = find_class
        # Objects that were created, but did not get their state.
        self.incomplete: list = []

    def pop_result(self) -> None:
        """Pickle pops the result of a state setter, whose first argument is the object."""
        if self.stack and type(self.stack[-1]) is Broken:
            self.incomplete += self.stack[-1].operands[:1]
        self.load_pop()

    dispatch = {
        **pickle._Unpickler.dispatch, pickle.POP[0]: pop_result,
        pickle.NEWOBJ_EX[0]: tolerating(pickle.NEWOBJ_EX, 3),
        **{opcode[0]: tolerating(opcode, 2)
           for opcode in (pickle.STACK_GLOBAL, pickle.REDUCE, pickle.NEWOBJ, pickle.BUILD)},
    }

    def is_intact(self, value: object) -> bool:
        incomplete = set(map(id, self.incomplete))
        # The search does not leave the pickle through the global variables of functions.
        seen = {id(module_names(each)) for each in list(sys.modules.values())}
        waiting = [value]
        while waiting:
            each = waiting.pop()
            if type(each) is Broken or id(each) in incomplete:
                return False
            is_imported = issubclass(type(each), type) and is_of_library(each)
            if id(each) not in seen and not is_imported:
                seen.add(id(each))
                waiting += gc.get_referents(each)
        return True

    def drop_broken(self, name: str, entries: dict) -> list[str]:
        """Removes the broken entries of a place, and returns their names."""
        tables = entries.items() if name in NESTED_PLACES else [((), entries)]
        dropped = []
        for address, table in tables:
            for key in [each[0] for each in (table or {}).items() if not self.is_intact(each)]:
                del table[key]
                last = key[-1] if type(key) is tuple else key
                dropped.append('.'.join((*address, str(last))))
        return dropped
