"""A record of the mutable objects inside one library, which shows whether any has changed since.

It refers to the objects instead of copying them, and calls no code of the library.
"""

from __future__ import annotations

import contextvars
import enum
import gc
import logging
import operator
import pickle
import sys
import types
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from ..class_making import HEAP_TYPE
from ..library_tables import fingerprint, namespace_of
from ..naming import full_name, is_of_library, type_name
from ..wire import Absent
from ..wire.caches import CACHED_FUNCTION
from .ambient import KERNEL_PACKAGES

# A library with more references counts as one whose state cannot be seen.
MAX_REFERENCES = 400_000
MAX_ARRAY_BYTES = 64 * 1024
IMMUTABLE_TYPE = 1 << 8
SCALARS = frozenset(map(id, (str, bytes, int, float, complex, bool, type(None))))
# Native classes whose whole state the garbage collector sees.
TRANSPARENT = frozenset('''builtins.object builtins.list builtins.set builtins.tuple builtins.dict
    builtins.frozenset builtins.frozendict builtins.cell builtins.mappingproxy builtins.property
    builtins.staticmethod builtins.classmethod builtins.method collections.deque functools.partial
    collections.defaultdict collections.OrderedDict types.SimpleNamespace _thread._local
    typing.Generic datetime.tzinfo'''.split())
# Native classes that are hashed by identity, although they hold nothing that a result depends on.
STATELESS = frozenset('''builtins.member_descriptor builtins.getset_descriptor builtins.ellipsis
    builtins.method_descriptor builtins.wrapper_descriptor builtins.classmethod_descriptor
    builtins.NotImplementedType builtins.sentinel builtins.lazy_import
    builtins.dict_keys builtins.dict_values builtins.dict_items collections._tuplegetter
    _collections._tuplegetter _thread.lock _thread.RLock _struct.Struct operator.attrgetter
    operator.itemgetter operator.methodcaller _json.Scanner _json.Encoder numpy.ufunc torch.dtype
    numpy._ArrayFunctionDispatcher re.Match builtins.NoDefaultType'''.split())
# Packages whose objects are constants with lazy attributes, are saved otherwise, or are the kernel.
PASSED_OVER = KERNEL_PACKAGES | frozenset('''typing typing_extensions _abc abc pathlib packaging
    importlib _frozen_importlib _frozen_importlib_external asyncio _asyncio inspect __future__
    dataclasses annotationlib'''.split())


def content_of(array: Any) -> bytes | None:
    return bytes(array) if sys.getsizeof(array) <= MAX_ARRAY_BYTES else None


def content_of_array(array: Any) -> bytes | None:
    is_plain = array.nbytes <= MAX_ARRAY_BYTES and not array.dtype.hasobject
    return sys.modules['numpy'].ndarray.tobytes(array) if is_plain else None


# Native class → a function that reads its state, or returns None if it cannot.
PROBES: dict[str, Callable[[Any], object]] = {
    'itertools.count': repr,
    '_random.Random': lambda generator: sys.modules['_random'].Random.getstate(generator),
    'numpy.random.mtrand.RandomState': pickle.dumps,
    'numpy.random._generator.Generator': pickle.dumps,
    'numpy.ndarray': content_of_array,
    'builtins.bytearray': content_of,
    'array.array': content_of,
    '_io.TextIOWrapper': lambda file: file.closed or None,
    '_io.StringIO': lambda text: text.closed or (text.tell(), text.getvalue()),
    full_name(contextvars.ContextVar): lambda variable: id(variable.get(None)),
    full_name(CACHED_FUNCTION): lambda function: function.cache_info().misses,
}


class Watched(NamedTuple):
    obj: Any
    # A copy of a dict's entries, the objects that another holder refers to, or a probe's result.
    before: Any
    parent: Watched | None
    # The variable of a module or class through which the object was found.
    path: str
    probe: Callable[[Any], object] | None = None


def native_bases(cls: type) -> list[type]:
    """Its bases that are not written in Python, the nearest first."""
    return [base for base in cls.__mro__
            if not base.__flags__ & HEAP_TYPE or base.__flags__ & IMMUTABLE_TYPE
            or type(vars(base).get('__new__')) is types.BuiltinFunctionType]


def is_same(before: object, now: object) -> bool:
    is_scalar = type(before) is type(now) and id(type(now)) in SCALARS
    return before is now or is_scalar and before == now


class Snapshot:
    def __init__(self, package: str) -> None:
        self.package = package
        # The path of an object whose state cannot be seen, or ''.
        self.hidden = ''
        # id of an object → its record
        self.watched: dict[int, Watched] = {}
        self.seen: dict[int, object] = {}
        self.references = 0
        self.waiting: list[tuple[object, Watched | None, str]] = []
        # id of a class → (the class, the method that takes its objects)
        self.takers: dict[int, tuple[type, Callable]] = {}
        self.settle()

    def add_module(self, name: str, names: dict) -> None:
        """Call `settle` afterwards."""
        self.take_namespace(names, name)

    def settle(self) -> None:
        """Records the waiting objects, and takes the present state as the unchanged one."""
        while self.waiting and self.references <= MAX_REFERENCES:
            obj, parent, path = self.waiting.pop()
            if id(obj) not in self.seen:
                self.seen[id(obj)] = obj
                self.taker_of(type(obj))(self, obj, parent, path)
        if self.waiting:
            self.hidden, self.waiting = self.hidden or self.waiting[-1][2], []
        self.holders = tuple(each.obj for each in self.watched.values() if not each.probe)
        self.probed = [(each, each.probe) for each in self.watched.values() if each.probe]
        self.sized = [each for each in self.holders if type(each) in (list, dict, set)]
        self.print = self.read()

    def read(self) -> tuple[int, list[int]]:
        return fingerprint(self.holders), list(map(len, self.sized))

    def changes(self) -> Iterator[tuple[Watched, list]]:
        """Each object that may have changed, with the changed keys of a dict, or else [None]."""
        yield from ((each, [None]) for each, probe in self.probed if probe(each.obj) != each.before)
        for each in list(self.watched.values()) if self.read() != self.print else ():
            if type(each.before) is dict:
                now = each.obj.copy()
                keys = [key for key in {**each.before, **now}
                        if each.before.get(key, Absent) is not now.get(key, Absent)]
                if keys:
                    yield each, keys
            elif not each.probe:
                now = gc.get_referents(each.obj)
                if len(now) != len(each.before) or any(map(operator.is_not, now, each.before)):
                    yield each, [None]

    def accept(self, changed: Watched, keys: list) -> None:
        """Takes an object's change as no change, and watches what `keys` now lead to.

        Call `settle` afterwards, as after `forget`.
        """
        obj = changed.obj
        if changed.probe:
            self.watched[id(obj)] = changed._replace(before=changed.probe(obj))
        elif type(changed.before) is dict:
            self.watched[id(obj)] = changed._replace(before=obj.copy())
            self.follow_entries(changed, [key for key in keys if key in obj])
        else:
            self.take_holder(obj, changed.parent, changed.path)

    def forget(self, foreign: Watched) -> None:
        del self.watched[id(foreign.obj)]

    def follow(self, values: Any, parent: Watched | None, path: str) -> None:
        self.references += len(values)
        self.waiting += [(each, parent, path) for each in values if id(type(each)) not in SCALARS]

    def follow_entries(self, table: Watched, keys: Any) -> None:
        self.references += len(keys)
        for key in keys:
            value, is_name = table.obj[key], type(key) is str
            # Of the special names, only methods can hold state of the library.
            is_pythons = is_name and key[:2] == key[-2:] == '__' and (
                type(value) is not types.FunctionType or key.startswith('__annotate'))
            if id(type(value)) not in SCALARS and not is_pythons:
                path = f'{table.path}.{key}' if is_name and table.parent is None else table.path
                self.waiting.append((value, table, path))

    def taker_of(self, cls: type) -> Callable:
        if id(cls) not in self.takers:
            self.takers[id(cls)] = cls, self.find_taker(cls)
        return self.takers[id(cls)][1]

    def find_taker(self, cls: type) -> Callable:
        if issubclass(cls, type):
            return Snapshot.take_class
        if cls is types.FunctionType:
            return Snapshot.take_function
        if cls in (types.BuiltinFunctionType, types.MethodWrapperType):
            return Snapshot.take_owner
        if cls is dict:
            return Snapshot.take_dict
        names = [full_name(base) for base in native_bases(cls)]
        is_passed_over = type_name(cls, '__module__').partition('.')[0] in PASSED_OVER
        if is_passed_over or names[0] in STATELESS or not is_of_library(cls) or issubclass(
                cls, (types.ModuleType, enum.Enum, logging.Filterer, BaseException)):
            return Snapshot.take_nothing
        if names[0] in PROBES:
            return Snapshot.take_probed
        if cls in (tuple, frozenset, types.MethodType, staticmethod, classmethod, property):
            return Snapshot.take_parts
        if TRANSPARENT.issuperset(names):
            return Snapshot.take_holder
        is_constant = native_bases(cls)[0].__hash__ not in (None, object.__hash__)
        return Snapshot.take_nothing if is_constant else Snapshot.take_hidden

    def is_own(self, module: object) -> bool:
        return str(module).partition('.')[0] == self.package

    def take_nothing(self, obj: object, parent: Watched | None, path: str) -> None:
        pass

    def take_hidden(self, obj: object, parent: Watched | None, path: str) -> None:
        self.hidden = self.hidden or path

    def take_parts(self, obj: object, parent: Watched | None, path: str) -> None:
        parts = [obj.__func__] if type(obj) in (staticmethod, classmethod) else None
        self.follow(parts or gc.get_referents(obj), parent, path)

    def take_owner(self, method: Any, parent: Watched | None, path: str) -> None:
        self.follow([method.__self__], parent, path)

    def take_dict(self, entries: dict, parent: Watched | None, path: str) -> None:
        table = self.watched[id(entries)] = Watched(entries, entries.copy(), parent, path)
        self.follow_entries(table, table.before)

    def take_namespace(self, names: dict, path: str) -> None:
        self.seen[id(names)] = names
        self.take_dict(names, None, path)

    def take_class(self, cls: type, parent: Watched | None, path: str) -> None:
        if self.is_own(type_name(cls, '__module__')) and not issubclass(cls, enum.Enum):
            self.take_namespace(namespace_of(cls), path)

    def take_function(self, function: Any, parent: Watched | None, path: str) -> None:
        is_made = '<locals>' in function.__qualname__
        if not (self.is_own(function.__module__) or is_made):
            return
        # Giving every method a dict for attributes would cost megabytes.
        is_method = '.' in function.__qualname__ and not is_made
        attributes = {} if is_method else vars(function)
        if 'dispatch' in attributes and 'registry' in attributes:
            # The closure of `functools.singledispatch` has a cache that changes no result.
            self.follow([attributes['registry']], parent, path)
            return
        keyword_defaults = (function.__kwdefaults__ or {}).values()
        self.follow([*(function.__closure__ or ()), *(function.__defaults__ or ()),
                     *keyword_defaults, None if is_method else attributes], parent, path)

    def take_holder(self, obj: object, parent: Watched | None, path: str) -> None:
        # Reading the attributes first gives the object its dict, which would look like a change.
        attributes = namespace_of(obj) if type(obj).__dictoffset__ else None
        holder = self.watched[id(obj)] = Watched(obj, gc.get_referents(obj), parent, path)
        self.follow([*holder.before, attributes], holder, path)

    def take_probed(self, obj: object, parent: Watched | None, path: str) -> None:
        probe = PROBES[full_name(native_bases(type(obj))[0])]
        state = probe(obj)
        if state is None:
            self.take_hidden(obj, parent, path)
            return
        self.watched[id(obj)] = Watched(obj, state, parent, path, probe)
        if type(obj) is CACHED_FUNCTION and obj.cache_info().currsize:
            # Using a cached result reorders the cache, so only the results themselves are watched.
            self.follow([each for each in gc.get_referents(obj) if type(each) is not dict],
                        parent, path)
