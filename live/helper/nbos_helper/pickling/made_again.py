"""Objects that pickle refuses, or breaks, although all it takes to make them again is there."""

import copyreg
import gc
import sys
import types
from typing import Any

from .idle_parts import made_again
from ..buffers.memory import PICKLE_PROTOCOL
from ..library_tables import LIBRARIES
from ..naming import is_importable, is_installed, is_of_library, place_in_library
from ..support import MODULE_VARIABLES
from .refused import is_closed_file, refusal_of
from ..wire import (
    CarriedHash, LinesLeft, csv_reader, csv_writer, library_object, make_bare, make_prepared,
    match_again, set_plain,
)

CSV_OPTIONS = (
    'delimiter', 'doublequote', 'escapechar', 'lineterminator', 'quotechar', 'quoting',
    'skipinitialspace', 'strict',
)


def reduce_match(pickler, match):
    """What was searched, and the way of searching that finds the same."""
    pickler.run.frozen.add(id(match))
    for way, start in (('search', match.pos), ('match', match.start()), ('fullmatch', match.pos)):
        made = (match.re, way, match.string, start, match.endpos)
        found = match_again(*made)
        if found is not None and found.regs == match.regs:
            return match_again, made
    return NotImplemented


def reduce_struct(pickler, struct):
    return type(struct), (struct.format,)


def reduce_csv_reader(pickler, reader):
    """It goes on where it is in what it reads, which has to be carried itself."""
    source = next(each for each in gc.get_referents(reader) if hasattr(type(each), '__next__'))
    source = source.source if type(source) is LinesLeft else source
    return csv_again(pickler, reader, csv_reader, source, reader.line_num)


def reduce_csv_writer(pickler, writer):
    write = next(each for each in gc.get_referents(writer) if hasattr(each, '__self__'))
    return csv_again(pickler, writer, csv_writer, write.__self__)


def csv_again(pickler, obj, make, file, *rest):
    what = refusal_of(type(file))
    if what is not None and not is_closed_file(file) and made_again(file) is None:
        what = what(file) if callable(what) else what
        return pickler.placeholder(f'{what} behind a csv {make.__name__[4:]}',
                                   'it cannot be saved')
    return make, (file, {name: getattr(obj.dialect, name) for name in CSV_OPTIONS}, *rest)


def reduce_hash(pickler, value):
    """Its result; nobody but the library knows how it would go on."""
    try:
        made = (value.name, value.digest(), value.block_size)
    except TypeError:
        # of any length, which is asked for
        return NotImplemented
    pickler.leave_behind(f'hash {value.name}: it cannot be updated elsewhere', 'placeholder')
    return CarriedHash, made


def attributes_of(value):
    try:
        return object.__getattribute__(value, '__dict__')
    except Exception:
        return None


def is_prepared_on_call(cls: type) -> bool:
    """Whether a library's metaclass runs code of its own when an instance is made."""
    return isinstance(type(cls).__call__, types.FunctionType) and is_of_library(cls)


def reduce_prepared(pickler: Any, obj: object) -> Any:
    """The first call of its class may have added attributes to the class, as lexers have it."""
    cls, table = type(obj), LIBRARIES.table_of(type(obj))
    added = {} if table is None else {
        key: value for key, value in table.entries.items()
        if key not in table.at_import and key[:2] != '__'}
    reduced = obj.__reduce_ex__(PICKLE_PROTOCOL)
    is_singleton = any(type(value) is cls for value in added.values())
    if not added or is_singleton or reduced[0] is not copyreg.__newobj__ or len(reduced[1]) != 1:
        return reduced
    return (make_prepared, (cls, tuple(sorted(added))), *reduced[2:])


def is_made_bare(cls):
    """Whether `cls.__new__` takes arguments that pickle knows nothing of, or may need its class
    whole, which it is not while that is on its way."""
    make = cls.__new__
    if not isinstance(make, types.FunctionType) or hasattr(cls, '__getnewargs__'):
        return False
    if not is_importable(cls):
        return True
    code = make.__code__
    needed = code.co_argcount - len(make.__defaults__ or ()) - 1
    only_named = code.co_kwonlyargcount - len(make.__kwdefaults__ or ())
    return (needed > 0 or only_named > 0) and not hasattr(cls, '__getnewargs_ex__')


def reduce_bare(pickler, obj):
    return without_new(obj.__reduce_ex__(PICKLE_PROTOCOL))


def without_new(reduced):
    """What `__new__` did is in the object's state."""
    if reduced[0] is not copyreg.__newobj__ or len(reduced[1]) != 1:
        return reduced
    return (make_bare, *reduced[1:])


def reduce_delegating(pickler, obj):
    """Its class answers for attributes that are not there, and would be asked before any are."""
    reduced = obj.__reduce_ex__(PICKLE_PROTOCOL)
    if reduced[0] is not copyreg.__newobj__ or type((*reduced, None)[2]) is not dict:
        return reduced
    return (*reduced, None, None)[:5] + (set_plain,)


def delegates(cls):
    return any('__getattr__' in vars(base) for base in cls.__mro__) and not any(
        {'__setstate__', '__reduce__', '__reduce_ex__'} & vars(base).keys()
        for base in cls.__mro__[:-1])


def leave_in_library(run: Any, name: str, value: object) -> None:
    """If the variable holds a library's own object, this capture saves a reference to it."""
    place = place_in_library(name, value)
    if place is None or (place[0], '', place[1]) in MODULE_VARIABLES:
        return
    handler = run.handler_of(type(value))
    if getattr(handler, 'wraps', handler) in (*run.general_handlers, reduce_library_object):
        run.library_objects[id(value)] = place
        run.handlers[type(value)] = reduce_library_object


def reduce_library_object(pickler, obj):
    """What a cell has from `from module import name` stays the module's, not a copy of it.

    Of a module beside the notebook its attributes come along, which cells may have changed.
    """
    place = pickler.run.library_objects.get(id(obj))
    if place is None:
        handler = pickler.run.classify(type(obj))
        return NotImplemented if handler is None else handler(pickler, obj)
    file = getattr(sys.modules[place[0]], '__file__', None) or ''
    if is_installed(file):
        pickler.run.frozen.add(id(obj))
        return library_object, place
    attributes = dict(getattr(obj, '__dict__', {}))
    return library_object, place, attributes, None, None, set_plain


class Plain:
    """For the size of an object that has nothing but attributes."""


def plain_reduction(obj):
    """All attributes of an object whose class only says that it does not support pickling.

    None when there may be more to it than attributes.
    """
    cls, attributes = type(obj), getattr(obj, '__dict__', None)
    if attributes is None or cls.__basicsize__ > Plain.__basicsize__:
        return None
    return make_bare, (cls,), dict(attributes), None, None, set_plain
