"""Objects whose attributes are a dict that something else holds too.

`config = vars(args)`, or a dict that is its own attributes (`self.__dict__ = self`). Pickle copies
the attributes of an object, so after a move a change of one would not show in the other.
"""

import copyreg
import types
from collections import OrderedDict, defaultdict
from typing import Any

from ..buffers.memory import PICKLE_PROTOCOL
from ..library_tables import LIBRARIES, SHARED_STATE, namespace_of
from ..naming import type_name
from ..wire import library_table, make_bare, set_items, set_own_dict
from .calls import Call
from .made_again import attributes_of, is_made_bare, without_new


def find_shared(run):
    """Notes objects in variables whose attributes another variable is bound to."""
    dicts = {id(value) for value in run.names.values() if type(value) is dict}
    if not dicts:
        return
    for value in run.names.values():
        cls = type(value)
        if cls.__dictoffset__ and id(attributes_of(value)) in dicts and may_take_dict(cls):
            if run.handler_of(cls) is None:
                run.handlers[cls] = reduce_shared
            if run.handlers[cls] is reduce_shared:
                run.shared.add(id(value))


def may_take_dict(cls):
    """Whether an assignment to `__dict__` does what it says."""
    place = next((vars(base)['__dict__'] for base in cls.__mro__ if '__dict__' in vars(base)), None)
    return (isinstance(place, types.GetSetDescriptorType) and cls.__setattr__ is object.__setattr__
            and not hasattr(cls, '__setstate__'))


def reduce_shared(pickler, obj):
    return with_dict(obj) if id(obj) in pickler.run.shared else NotImplemented


def reduce_attribute_dict(pickler, obj):
    """Of a subclass of dict."""
    attributes = attributes_of(obj)
    if type(obj) is OrderedDict and not attributes and attributes is not obj:
        # As its own `__reduce__`, in a third of the time. Each module of torch has eleven.
        return OrderedDict, (), None, None, iter(obj.items())
    return with_dict(obj) if attributes is obj else NotImplemented


def with_dict(obj):
    """Pickle sets what comes second in a state by name, and so gives the object the same dict."""
    reduced = obj.__reduce_ex__(PICKLE_PROTOCOL)
    attributes = attributes_of(obj)
    if reduced[0] is not copyreg.__newobj__ or (*reduced, None)[2] is not attributes:
        return reduced
    return (*reduced[:2], (None, {'__dict__': attributes}), *reduced[3:])


def class_state_of(cls: type) -> 'dict | None':
    """The dict of a class that all its instances use as their attributes (the Borg pattern)."""
    for base in cls.__mro__[:-1]:
        own = namespace_of(base)
        state = own.get(SHARED_STATE, own.get(f'_{type_name(base, "__name__")}_{SHARED_STATE}'))
        if type(state) is dict:
            return state
    return None


def reduce_class_state(pickler: Any, obj: object) -> Any:
    """The content of a library's dict travels with the library's tables."""
    state = class_state_of(type(obj))
    if attributes_of(obj) is not state:
        return NotImplemented
    address = LIBRARIES.address_of(state)
    shared = state if address is None else Call(library_table, *address)
    return make_bare, (type(obj),), shared, None, None, set_own_dict


def intercepts_items(cls: type) -> bool:
    """Whether pickle would fill this subclass of dict or list through methods written in Python."""
    if not issubclass(cls, (dict, list)) or cls.__reduce__ is not object.__reduce__:
        return False
    names = ('__setitem__',) if issubclass(cls, dict) else ('append', 'extend')
    return cls not in copyreg.dispatch_table and any(
        isinstance(getattr(cls, name), types.FunctionType) for name in names)


def reduce_intercepting(pickler: Any, obj: Any) -> Any:
    """Bypasses those methods: they may need attributes, which pickle sets after the items."""
    if attributes_of(obj) is obj and may_take_dict(type(obj)):
        return with_dict(obj)
    reduced = obj.__reduce_ex__(PICKLE_PROTOCOL)
    make, arguments, state = (without_new(reduced) if is_made_bare(type(obj)) else reduced)[:3]
    items = dict(dict.items(obj)) if isinstance(obj, dict) else list.copy(obj)
    return make, arguments, (items, state), None, None, set_items


def has_own_constructor(cls: type) -> bool:
    """Whether pickle would pass a defaultdict's factory to a constructor with other parameters."""
    return cls.__reduce__ is defaultdict.__reduce__ and isinstance(
        cls.__init__, types.FunctionType)


def reduce_default_dict(pickler: Any, obj: Any) -> tuple:
    state = (attributes_of(obj), {'default_factory': obj.default_factory})
    return make_bare, (type(obj),), (dict(dict.items(obj)), state), None, None, set_items
