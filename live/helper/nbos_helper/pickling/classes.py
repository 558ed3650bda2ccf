"""Classes of __main__ and others that no import leads to.

A class is known by a stable id. Whatever refers to it says only the id; what it holds is a root of
its own, so that instances in a hundred units do not become one unit with it. A unit declares its
classes (name, bases, what decides the layout) apart from their attributes, which may refer to
anything. On a standby a class that exists is changed in place: its instances follow.
"""

import abc
import enum
import functools
import operator
import sys
import types
from typing import Any

from ..class_making import ENUM_INTERNALS, HEAP_TYPE, IMMUTABLE_TYPE, NOT_ATTRIBUTES, slot_names
from .functions import NAMED_TYPES
from ..naming import is_importable, place_of_export, type_name
from .pickler import StatePickler, pickle_with
from ..wire import (
    Placeholder, class_by_id, class_methods, class_registered, class_rest, library_object,
    named_type,
)
from .pytrees import pytree_registration

METHODS = (types.FunctionType, classmethod, staticmethod, property)


def reduce_class(pickler, cls):
    name = NAMED_TYPES.get(cls)
    if name is not None and not hasattr(sys.modules['builtins'], cls.__qualname__):
        return named_type, (name,)
    # Pickle knows the classes of the singletons, which `types` lacks in Python 3.9.
    if is_importable(cls) or any(cls is type(each) for each in (None, ..., NotImplemented)):
        return NotImplemented
    if place := place_of_export(cls):
        return library_object, place
    if not cls.__flags__ & HEAP_TYPE or cls.__flags__ & IMMUTABLE_TYPE:
        return pickler.placeholder(f'class {type_name(cls)}', 'it is made by an extension')
    refused = pickler.run.registry.refused_types
    class_id = pickler.run.registry.class_id(cls)
    if cls not in refused:
        try:
            declared_class(pickler.run, class_id)
        except Exception as error:
            refused[cls] = f'{type(error).__name__}: {error}'[:300]
    if cls in refused and not pickler.careful:
        # The careful way puts placeholders for its instances too.
        raise TypeError(refused[cls])
    if cls in refused:
        return pickler.placeholder(f'class {type_name(cls)}', refused[cls])
    pickler.findings.classes.add(class_id)
    return class_by_id, (class_id,)


def reduce_member(pickler: Any, member: Any) -> Any:
    """By name: `enum.auto()` gives other values once a member is added to an edited module."""
    pickler.run.frozen.add(id(member))
    cls = type(member)
    # A class that cannot be saved is refused with its members.
    if not is_importable(cls) and reduce_class(pickler, cls)[0] is Placeholder:
        return NotImplemented
    if cls.__members__.get(member._name_) is member:
        return operator.getitem, (cls, member._name_)
    flags = [each for each in cls if each & member == each] if isinstance(member, enum.Flag) else []
    if flags and functools.reduce(operator.or_, flags) == member:
        return functools.reduce, (operator.or_, flags)
    return NotImplemented


def declared_class(run, class_id):
    """(declaration as pickle, ids of classes in it). Raises for a class that cannot be made."""
    if class_id not in run.declared:
        # for the time being, should the class be met in its own declaration
        run.declared[class_id] = (b'', set())
        try:
            declared = declaration_of(run.registry.class_of(class_id))
            body, pickler = pickle_with(StatePickler, run, declared, True)
        except BaseException:
            del run.declared[class_id]
            raise
        if pickler.findings.notes:
            del run.declared[class_id]
            raise TypeError(pickler.findings.notes[0])
        run.declared[class_id] = (body, pickler.findings.classes)
    return run.declared[class_id]


def declaration_of(cls):
    """What a class is made from, as plain values and classes."""
    if issubclass(cls, enum.Enum):
        layout = [
            (name, member._value_, data_of_member(cls._member_type_, member))
            for name, member in cls.__members__.items()
        ]
    else:
        slots = cls.__dict__.get('__slots__')
        layout = (slots,) if isinstance(slots, str) else slots if slots is None else tuple(slots)
    return {
        'name': cls.__name__,
        'qualname': cls.__qualname__,
        'module': cls.__module__,
        'meta': type(cls),
        'bases': cls.__bases__,
        'layout': layout,
        'weak': '__weakref__' in vars(cls),
        'boundary': getattr(cls, '_boundary_', None),
        'orig_bases': vars(cls).get('__orig_bases__'),
        # a property, of proxies; can be given to a class only when it is made
        'class': vars(cls).get('__class__'),
    }


def data_of_member(kind, member):
    """What a member is besides being one: an int of an IntEnum; its value where it is no more."""
    if kind is object:
        return member._value_
    try:
        return str.__str__(member) if kind is str else kind.__new__(kind, member)
    except Exception:
        # made from several arguments, as a date is
        return member._value_


def reduce_class_content(pickler, content):
    """Methods first: the other attributes may be instances, whose loading calls them."""
    attributes, *rest = attributes_of(content.cls)
    methods = {key: value for key, value in attributes.items() if isinstance(value, METHODS)}
    others = {key: value for key, value in attributes.items() if key not in methods}
    state = ([*methods, *others], others, *rest)
    pytree = pytree_registration(content.cls)
    state, setter = (state, class_rest) if pytree is None else ((state, pytree), class_registered)
    return class_methods, (content.class_id, methods), state, None, None, setter


def attributes_of(cls):
    """What can change in a class: (attributes, abstract methods, virtual subclasses, members)."""
    attributes = {}
    is_enum = issubclass(cls, enum.Enum)
    slots = slot_names(cls)
    for name, value in vars(cls).items():
        if name in NOT_ATTRIBUTES or name in slots:
            continue
        if is_enum and (name in ENUM_INTERNALS or name in cls.__members__):
            continue
        attributes[name] = value
    if '__doc__' in attributes:
        # A class that is made again has it first.
        attributes['__doc__'] = attributes.pop('__doc__')
    abstract = vars(cls).get('__abstractmethods__')
    virtual = []
    if isinstance(cls, abc.ABCMeta):
        virtual = [ref() for ref in abc._get_dump(cls)[0]]
        virtual = [each for each in virtual if each is not None]
        virtual.sort(key=lambda each: each.__qualname__)
    members = None
    if is_enum:
        members = {name: dict(vars(member)) for name, member in cls.__members__.items()}
        for state in members.values():
            state.pop('__objclass__', None)
    return (attributes, sorted(abstract) if abstract else (), virtual, members)


def can_become(cls, declared):
    """Whether an existing class can be changed into the declared one."""
    ours = declaration_of(cls)
    if not all(ours[key] == declared[key] for key in ('meta', 'weak', 'boundary')):
        return False
    if issubclass(cls, enum.Enum):
        # The declared values are copies, which need not equal the originals.
        return list(cls.__members__) == [name for name, _, _ in declared['layout']]
    return ours['layout'] == declared['layout']
