"""How other objects of the standard library are taken apart."""

import array
import builtins
import datetime
import functools
import gc
import os
import pickle
import sys
import types
import typing
import weakref
from typing import Any

from ..class_making import BY_NAME_ONLY
from ..buffers.memory import OUT_OF_BAND_BYTES
from ..library_tables import LIBRARIES, namespace_of
from ..naming import is_made_by_hand, share_freely
from ..wire import (
    Placeholder, dataclass_sentinel, fill_weak_container, library_object, made_once, make_alias,
    make_array, make_cached_property, make_log_handler, make_sentinel, make_weak_container,
    make_weakref, set_alias, set_log_handler, the_environment, view_of,
)
from .ended import made_and_closed
from .whole import pickles_itself, reduce_whole

CAPSULE = type(datetime.datetime_CAPI)
FROZENDICT = getattr(builtins, 'frozendict', dict)
SENTINEL = getattr(builtins, 'sentinel', None)
GLOBAL_GENERATORS = (('random', '_inst'), ('numpy.random.mtrand', '_rand'))


def reduce_generator(pickler: Any, generator: Any) -> Any:
    """A global random generator, which SciPy's distributions hold, must not become a copy."""
    for module, name in GLOBAL_GENERATORS:
        if getattr(sys.modules.get(module), name, None) is generator:
            pickler.run.frozen.add(id(generator))
            return library_object, (module, name)
    return reduce_whole(pickler, generator) if pickles_itself(type(generator)) else NotImplemented


def reduce_property(pickler, value):
    return property, (value.fget, value.fset, value.fdel, value.__doc__)


def reduce_wrapped(pickler, value):
    return type(value), (value.__func__,)


def reduce_cached_property(pickler, value):
    if type(value) is not functools.cached_property:
        return NotImplemented
    return make_cached_property, (value.func, value.attrname)


def reduce_proxy(pickler, proxy):
    pickler.run.frozen.add(id(proxy))
    shown = gc.get_referents(proxy)[0]
    # Dataclasses share one among all their fields, and a class's dict belongs to its class.
    is_shared = proxy is getattr(sys.modules.get('dataclasses'), '_EMPTY_METADATA', None)
    is_copied = is_shared or not isinstance(shown, (dict, FROZENDICT)) or '__doc__' in shown
    return types.MappingProxyType, (dict(proxy) if is_copied else shown,)


def reduce_view(pickler, view):
    viewed, = gc.get_referents(view)
    return view_of, (viewed, type(view).__name__.rpartition('_')[2])


def reduce_memoryview(pickler, view):
    if repr(view).startswith('<released'):
        return made_and_closed(memoryview, b'', method='release')
    if view.obj is None or view.nbytes != memoryview(view.obj).nbytes:
        return pickler.placeholder('memoryview', 'it shows a part of its object')
    return memoryview, (view.obj,)


def reduce_weakref(pickler, reference):
    if type(reference) is weakref.WeakMethod and reference() is not None:
        return weakref.WeakMethod, (reference(),)
    if type(reference) is not weakref.ref:
        return NotImplemented
    return make_weakref, (reference(),)


def reduce_weak_proxy(pickler: typing.Any, proxy: typing.Any) -> tuple:
    """Pickle would take the proxy for a second object with the same attributes."""
    try:
        return weakref.proxy, (proxy.__getattribute__.__self__,)
    except ReferenceError:
        return Placeholder, ('object', 'it was gone')


def reduce_weak_container(pickler, container):
    content = list(container.items() if hasattr(container, 'items') else container)
    return make_weak_container, (type(container),), content, None, None, fill_weak_container


def reduce_type_variable(pickler, variable):
    """The same object for all units: what refers to it compares it by identity."""
    if variable.__module__ not in BY_NAME_ONLY and is_named(variable):
        return share_freely(pickler, variable)
    pickler.run.frozen.add(id(variable))
    kind = type(variable)
    options = {name: value for name in ('covariant', 'contravariant', 'infer_variance', 'bound')
               if (value := getattr(variable, f'__{name}__', None)) not in (None, False)}
    if getattr(variable, 'has_default', bool)():
        options['default'] = variable.__default__
    arguments = (variable.__name__, *getattr(variable, '__constraints__', ()))
    return made_once, (key_of_once(pickler.run.registry, variable), kind, arguments, options)


def reduce_type_alias(pickler: typing.Any, alias: typing.Any) -> typing.Any:
    """A `type` statement is not evaluated for the move: its names may not exist yet."""
    if alias.__module__ not in BY_NAME_ONLY and is_named(alias):
        return share_freely(pickler, alias)
    pickler.run.frozen.add(id(alias))
    made = (alias.__name__, alias.__type_params__, alias.__module__)
    return make_alias, made, parts_of_alias(alias), None, None, set_alias


def parts_of_alias(alias: Any) -> tuple:
    """The function that computes the alias's value, or None, and then the value if it is known."""
    known = (type(alias), alias.__name__, alias.__type_params__, alias.__module__)
    held = [each for each in gc.get_referents(alias) if not any(each is part for part in known)]
    is_lazy = bool(held) and type(held[0]) is types.FunctionType
    return tuple(held) if is_lazy else (None, alias.__value__)


def reduce_new_type(pickler, value):
    if value.__module__ not in BY_NAME_ONLY:
        return share_freely(pickler, value)
    pickler.run.frozen.add(id(value))
    arguments = (value.__name__, value.__supertype__)
    return made_once, (key_of_once(pickler.run.registry, value), typing.NewType, arguments, {})


def is_named(obj):
    return getattr(sys.modules.get(obj.__module__), obj.__name__, None) is obj


def key_of_once(registry, obj):
    for key, known in registry.once.items():
        if known is obj:
            return key
    key = os.urandom(6).hex()
    registry.once[key] = obj
    return key


def reduce_array_module(pickler, value):
    if len(value) * value.itemsize < OUT_OF_BAND_BYTES or type(value) is not array.array:
        return NotImplemented
    return make_array, (value.typecode, pickle.PickleBuffer(value))


def reduce_log_handler(pickler, handler):
    """Everything but its lock, which a new one takes the place of."""
    state = {key: value for key, value in vars(handler).items() if key != 'lock'}
    return make_log_handler, (type(handler),), state, None, None, set_log_handler


def reduce_dataclass_marker(pickler, obj):
    """Objects of dataclasses that are compared by identity."""
    import dataclasses

    pickler.run.frozen.add(id(obj))
    for name, value in vars(dataclasses).items():
        if value is obj:
            return dataclass_sentinel, (name,)
    return NotImplemented


@functools.lru_cache(maxsize=1)
def library_sentinels(module_count: int) -> dict:
    """id → (module, name) of each bare `object()`, capsule or sentinel among a library's globals.
    """
    return {id(value): (table.address[0], name) for table in list(LIBRARIES.tables.values())
            if len(table.address) == 1
            for name, value in table.at_import.items()
            if type(value) is object or type(value) is CAPSULE or type(value) is SENTINEL}


def reduce_bare_object(pickler: typing.Any, obj: object) -> typing.Any:
    """Libraries compare their sentinels by identity."""
    place = library_sentinels(len(LIBRARIES.modules)).get(id(obj))
    if place is None or vars(sys.modules.get(place[0], sys)).get(place[1]) is not obj:
        return NotImplemented
    pickler.run.frozen.add(id(obj))
    return library_object, place


def reduce_sentinel(pickler: Any, value: Any) -> Any:
    """One that no import leads to is copied, and joins the variables that hold it."""
    found = sys.modules.get(value.__module__) if value.__module__ not in BY_NAME_ONLY else None
    is_findable = found is not None and not is_made_by_hand(found)
    for part in value.__name__.split('.'):
        found = namespace_of(found).get(part)
    if is_findable and found is value:
        return share_freely(pickler, value)
    reduced = reduce_bare_object(pickler, value)
    if reduced is not NotImplemented:
        return reduced
    return make_sentinel, (value.__name__, value.__module__, repr(value))


def reduce_environment(pickler, obj):
    if obj is not os.environ:
        return NotImplemented
    pickler.run.frozen.add(id(obj))
    return the_environment, ()
