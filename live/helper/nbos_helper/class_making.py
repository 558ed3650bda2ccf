"""Making a class from its declaration, and filling it; see classes.py."""

import abc
import enum
import types

BY_NAME_ONLY = ('__main__', '__mp_main__', None)
HEAP_TYPE = 1 << 9
IMMUTABLE_TYPE = 1 << 8
NOT_ATTRIBUTES = frozenset(
    '__dict__ __weakref__ __abstractmethods__ _abc_impl __module__ __qualname__ __slots__'
    ' __slotnames__ __class__'.split()
)
ENUM_INTERNALS = frozenset(
    '_member_names_ _member_map_ _value2member_map_ _unhashable_values_ _member_type_'
    ' _use_args_ _unhashable_values_map_ _hashable_values_ _value_repr_ __new__ __new_member__'
    ' _new_member_ _generate_next_value_ _flag_mask_ _all_bits_ _singles_mask_ _inverted_'
    ' _boundary_ _order_ _use_args_'.split()
)


def slot_names(cls):
    """Names that the class itself makes descriptors for."""
    return {
        name for name, value in vars(cls).items()
        if type(value) is types.MemberDescriptorType and value.__objclass__ is cls
    }


def make_class(declared):
    """A class without its attributes."""
    name, meta, bases = declared['name'], declared['meta'], declared['bases']
    space = {'__module__': declared['module'], '__qualname__': declared['qualname']}
    if issubclass(meta, enum.EnumMeta):
        return make_enum(declared)
    if declared['layout'] is not None:
        space['__slots__'] = declared['layout']
    if declared['orig_bases'] is not None:
        space['__orig_bases__'] = declared['orig_bases']
    if declared['class'] is not None:
        space['__class__'] = declared['class']
    hooked = init_subclass_hook(bases)
    # What the hook did, when the class was made for the first time, is part of the state.
    try:
        if hooked is not None:
            type.__setattr__(hooked[0], '__init_subclass__', classmethod(lambda cls, **_: None))
        cls = type.__new__(meta, name, bases, space)
    finally:
        if hooked is not None:
            type.__setattr__(hooked[0], '__init_subclass__', hooked[1])
    if isinstance(cls, abc.ABCMeta):
        abc._abc_init(cls)
    return cls


def set_attribute(cls, name, value):
    """Past a property of its metaclass, which would take the value instead."""
    own = vars(type).get(name)
    if isinstance(own, types.GetSetDescriptorType):
        own.__set__(cls, value)
    else:
        type.__setattr__(cls, name, value)


def init_subclass_hook(bases):
    """(class that holds it, hook) of what runs when a subclass of `bases` is made, or None."""
    for base in (each for first in bases for each in first.__mro__):
        hook = vars(base).get('__init_subclass__')
        if hook is not None and base is not object:
            changeable = base.__flags__ & HEAP_TYPE and not base.__flags__ & IMMUTABLE_TYPE
            return (base, hook) if changeable else None
    return None


def make_enum(declared):
    """An enum with its members; values are given as they came out, so no `__new__` runs."""
    meta, bases = declared['meta'], declared['bases']
    options = {}
    if declared['boundary'] is not None:
        options['boundary'] = declared['boundary']
    space = meta.__prepare__(declared['name'], bases, **options)
    space['__module__'] = declared['module']
    space['__qualname__'] = declared['qualname']
    for name, value, data in declared['layout']:
        space[name] = data
    cls = meta.__new__(meta, declared['name'], bases, space, **options)
    for name, value, data in declared['layout']:
        member = cls.__members__[name]
        if value is not data and member._value_ != value:
            cls._value2member_map_.pop(member._value_, None)
            member._value_ = value
            cls._value2member_map_[value] = member
    return cls


def fill_class(cls, names, others, abstract, virtual, members):
    """Gives a class its attributes, past what its metaclass thinks of that; removes the rest."""
    slots = slot_names(cls)
    is_enum = members is not None
    for name in list(vars(cls)):
        if name in names or name in NOT_ATTRIBUTES or name in slots:
            continue
        if is_enum and (name in ENUM_INTERNALS or name in cls.__members__):
            continue
        if name not in ('__doc__', '__firstlineno__', '__static_attributes__'):
            type.__delattr__(cls, name)
    for name, value in others.items():
        set_attribute(cls, name, value)
    if isinstance(cls, abc.ABCMeta):
        cls.__abstractmethods__ = frozenset(abstract)
        for each in virtual:
            abc.ABCMeta.register(cls, each)
    for name, state in (members or {}).items():
        member = cls.__members__[name]
        declared = member._value_
        vars(member).update(state)
        if member._value_ is not declared and type(declared) not in (str, bytes, int):
            replace_enum_value(cls, declared, member._value_)


def replace_enum_value(cls: type, old: object, new: object) -> None:
    """An enum is made with copies of its values. One such as `object()` equals only itself."""
    def swap(each: object) -> object:
        return new if each is old else each

    tables = [each for name, each in vars(cls).items() if name in ENUM_INTERNALS]
    for table in tables:
        if type(table) is dict:
            if any(key is old for key in table):
                table[new] = table.pop(old)
            tables += [each for each in table.values() if type(each) is list]
        elif type(table) is list:
            table[:] = map(swap, table)
