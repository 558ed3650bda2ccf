"""Objects whose classes pickle them in their own way, and may leave attributes out.

The attributes are compared with the state that the class gives. A missing attribute travels beside
that state. If it cannot travel and the class does not rebuild it, the user is told.
"""

import collections
import copyreg
import functools
import operator
import sys
import types
from collections.abc import Iterable
from typing import Any

from ..buffers.memory import PICKLE_PROTOCOL
from ..naming import is_of_library, type_name
from ..room import NoMemory
from ..support import TRANSIENT, entry_for
from ..wire import Placeholder, is_blank, set_whole
from .made_again import attributes_of, without_new
from .pickler import SharedLate, StatePickler, pickle_with
from .refused import refusal_of
from .side_effects import PICKLING_METHODS, reduce_watched

# Known to pickle all attributes, and common enough to spare them the comparison.
KEEP_ALL = (collections.OrderedDict, functools.partial, types.SimpleNamespace, set, frozenset)
SCALARS = frozenset((type(None), bool, int, float, complex, str, bytes))
REDUCE = operator.methodcaller('__reduce_ex__', PICKLE_PROTOCOL)
# A library rebuilds its larger tables faster than they travel.
SMALL_ITEMS = 100


def pickles_itself(cls: type) -> bool:
    """Whether the class decides what the pickle of an instance holds."""
    own = [vars(base)[name] for base in cls.__mro__[:-1] if base not in KEEP_ALL
           for name in PICKLING_METHODS if name in vars(base)]
    is_python = any(isinstance(each, types.FunctionType) for each in own)
    return cls not in copyreg.dispatch_table and (is_python or bool(own and cls.__dictoffset__))


def reduce_whole(pickler: Any, obj: object) -> Any:
    run = pickler.run
    if obj is run.probed_owner:
        return int, ()
    if not is_of_library(type(obj)):
        run.random_states.keep()
    attributes = attributes_of(obj)
    before = dict(attributes) if type(attributes) is dict else {}
    reduced = None
    try:
        reduced = reduce_watched(
            pickler, obj, pickler.reduce_carefully if pickler.careful else REDUCE)
    finally:
        if before and has_loaded_lazily(obj, reduced, before):
            before = dict(attributes)
        changed = undo_changes(attributes, before)
    if not isinstance(reduced, tuple) or len(reduced) < 2 or reduced[0] is Placeholder:
        return reduced
    if changed is not None and len(reduced) > 2 and reduced[2] is attributes:
        reduced = (*reduced[:2], changed, *reduced[3:])
    return with_left_out(pickler, obj, reduced, before)


def reduce_whole_bare(pickler: Any, obj: object) -> Any:
    return without_new(reduce_whole(pickler, obj))


def has_loaded_lazily(obj: object, reduced: Any, before: dict) -> bool:
    """Whether a library filled attributes in order to pickle them, as Pillow decodes an image.

    That must not be undone, because the library may have closed the file that it read.
    """
    attributes = attributes_of(obj)
    if type(reduced) is not tuple or any(part is attributes for part in reduced):
        return False
    return any(value is not before.get(key) and is_blank(before.get(key)) and not is_blank(value)
               for key, value in attributes.items()) and is_of_library(type(obj))


def undo_changes(attributes: Any, before: dict) -> 'dict | None':
    """A careless `__getstate__` deletes from the object itself. Returns what it had left."""
    if type(attributes) is not dict or (len(attributes) == len(before) and all(
            attributes.get(key, before) is value for key, value in before.items())):
        return None
    changed = dict(attributes)
    attributes.clear()
    attributes.update(before)
    return changed


def with_left_out(pickler: Any, obj: object, reduced: tuple, attributes: dict,
                  kept: 'dict | None' = None) -> tuple:
    """The reduction, with those of `attributes` that are not in its state (or in `kept`)."""
    if pickler.run.probed_owner is not None:
        return reduced
    make, arguments, state, items, entries, setter = (*reduced, None, None, None, None)[:6]
    if kept is None:
        kept = state[0] if type(state) is tuple and len(state) == 2 else state
    extra = {
        key: attributes[key] for key in left_out(attributes, kept if type(kept) is dict else {})
        if goes_along(pickler, obj, key, attributes[key], make)
    }
    as_is = {**(kept if type(kept) is dict else {}), **extra}
    pickler.findings.converts |= any(
        as_is.get(key, as_is) is not value
        and (str(key)[:1] != '_' or not is_of_library(type(obj)))
        for key, value in attributes.items())
    if not extra:
        return reduced
    whole = (state, setter, extra, not is_of_library(type(obj)))
    return make, arguments, whole, items, entries, set_whole


def left_out(attributes: dict, kept: dict) -> Iterable[str]:
    """A value that the class converted is not left out; one that it emptied is."""
    for key, value in attributes.items():
        if key not in kept or (
                kept[key] is not value and is_blank(kept[key]) and not is_blank(value)):
            yield key


def goes_along(pickler: Any, obj: object, key: str, value: object, make: Any) -> bool:
    if type(value) in SCALARS:
        return True
    cls = type(obj)
    if key in (entry_for(TRANSIENT, cls) or ()):
        return False
    is_bare = getattr(make, '__name__', '') in ('__newobj__', '_reconstructor', 'make_bare')
    is_rebuilt = not is_bare or key in names_in_setstate(pickler.run, cls)
    if is_rebuilt and is_of_library(cls) and not is_small_table(value):
        return False
    if can_travel(pickler.run, obj, value):
        return True
    # What else a library drops and cannot pickle is a cache that it fills again when it is used.
    if not is_rebuilt and (not is_of_library(cls) or refusal_of(type(value)) is not None):
        # Users do not know the private attributes that their class inherits from a library.
        is_inherited = str(key)[:1] == '_' and is_of_library(
            next(base for base in cls.__mro__ if vars(base).keys() & PICKLING_METHODS))
        causes = pickler.run.probed[id(value)][2] if is_inherited else ()
        omitted = f'attribute {key} of {type_name(cls)}: its class leaves it out of the pickle'
        pickler.leave_behind(causes[0] if causes else omitted)
    return False


def is_small_table(value: Any, depth: int = 2) -> bool:
    """Hooks, callbacks or options: a few functions, scalars or such tables."""
    if not issubclass(type(value), (dict, list, set, tuple)) or len(value) > SMALL_ITEMS:
        return False
    items = dict.values(value) if isinstance(value, dict) else value
    return all(type(each) in SCALARS or callable(each)
               or (depth > 1 and is_small_table(each, depth - 1)) for each in items)


def can_travel(run: Any, owner: object, value: object) -> bool:
    """Pickles the value on trial, without the object that holds it."""
    if id(value) not in run.probed:
        run.probed_owner = owner
        try:
            _, pickler = pickle_with(StatePickler, run, value, False)
            run.probed[id(value)] = (value, not pickler.findings.notes, pickler.findings.notes)
        except Exception as error:
            run.probed[id(value)] = (value, isinstance(error, (SharedLate, NoMemory)), [])
        finally:
            run.probed_owner = None
    return run.probed[id(value)][1]


def names_in_setstate(run: Any, cls: type) -> set:
    """Attributes that `__setstate__`, or a method that it calls, mentions."""
    if cls not in run.rebuilt:
        found, waiting = {'__setstate__'}, ['__setstate__']
        while waiting:
            name = waiting.pop()
            for base in cls.__mro__:
                code = getattr(vars(base).get(name), '__code__', None)
                if type(code) is types.CodeType:
                    names = {*code.co_names, *(c for c in code.co_consts if type(c) is str)}
                    waiting += names - found
                    found |= names
        run.rebuilt[cls] = found
    return run.rebuilt[cls]


class RandomStates:
    """The global generators, put back after the user's pickling code may have drawn from them."""

    # module, getter, setter
    GENERATORS = (
        ('random', 'getstate', 'setstate'),
        ('numpy.random', 'get_state', 'set_state'),
        ('torch', 'get_rng_state', 'set_rng_state'),
    )

    def __init__(self) -> None:
        self.kept: list | None = None

    def keep(self) -> None:
        if self.kept is None:
            tables = [(getattr(sys.modules.get(name), '__dict__', {}), get, put)
                      for name, get, put in self.GENERATORS]
            self.kept = [(table[put], table[get]()) for table, get, put in tables if put in table]

    def restore(self) -> None:
        for put, state in self.kept or ():
            put(state)
