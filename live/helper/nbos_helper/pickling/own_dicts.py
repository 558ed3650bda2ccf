"""Objects whose attributes are a dict that something else holds too.

`config = vars(args)`, or a dict that is its own attributes (`self.__dict__ = self`). Pickle copies
the attributes of an object, so after a move a change of one would not show in the other.
"""

import copyreg
import types
from collections import OrderedDict

from ..buffers.memory import PICKLE_PROTOCOL
from .made_again import attributes_of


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
