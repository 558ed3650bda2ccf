"""Which variables of the user's modules are saved, and which a repeated import makes anew.

Every object is saved, as if the notebook held it, unless each import makes it alike. One that the
import has made and that cannot be saved, such as a client of a service, is made anew with a note.
"""

from __future__ import annotations

import contextlib
import enum
import functools
import inspect
import itertools
import re
import sys
import threading
import types
import weakref
import zlib
from collections.abc import Callable, Iterator
from typing import Any

from ..lazy_imports import LAZY_IMPORT
from ..library_tables import LIBRARIES, namespace_of
from ..namespace.salvage import can_change
from ..naming import (
    full_name, is_importable, is_made_by_hand, is_users_module, module_names, modules_stamp,
    type_name,
)
from ..pickling.caches import is_data
from ..pickling.made_again import Plain
from ..wire.caches import CACHED_FUNCTION
from .ambient import START
from .module_holders import (
    MAX_LAYERS, STATE, Text, cache_of, computed_defaults, dispatcher_of, enclosed_by, state_of,
    stateful_closures,
)
from .portable import CODE, module_of

METHODS = (types.BuiltinMethodType, types.MethodType, types.MethodWrapperType)
# Objects that hold the user's work. If one cannot be saved, it pins the kernel.
MODEL_PACKAGES = frozenset(
    'catboost keras lightgbm omegaconf sklearn tokenizers torch transformers xgboost'.split())
ESSENTIAL_CLASSES = frozenset(('sqlite3.Connection',))
# Modules and classes whose objects have no state, or keep it where it is saved anyway.
ALIKE = frozenset(
    'typing typing_extensions enum types.GenericAlias types.UnionType re.Pattern logging.Logger'
    ' _thread.lock _thread.RLock ctypes.CDLL'.split())
GENERIC_METHOD = functools.singledispatchmethod
# In a portable expression: the attributes after the import, and whether a call follows them.
ATTRIBUTES = re.compile(r'import_module\([^)]*\)\.([\w.]+)(\(?)')


class OwnModules:
    """The user's modules. They are looked for only when the number of modules has changed."""

    stamp: object = None
    names: list[str] = []
    # The ids of the other modules, so that each is examined once.
    foreign: dict[str, int] = {}

    @staticmethod
    def found() -> dict[str, types.ModuleType]:
        if modules_stamp() != OwnModules.stamp:
            OwnModules.stamp, OwnModules.names, foreign = modules_stamp(), [], OwnModules.foreign
            for name, module in list(sys.modules.items()):
                if foreign.get(name) != id(module) and is_own(name, module):
                    OwnModules.names.append(name)
                else:
                    foreign[name] = id(module)
        return OwnModules.last_found()

    @staticmethod
    def last_found() -> dict[str, types.ModuleType]:
        """For use outside a capture, where the number of modules differs from that inside."""
        return {name: sys.modules[name] for name in OwnModules.names if name in sys.modules}


def is_own(name: str, module: object) -> bool:
    file = module_names(module).get('__file__')
    return (
        name not in START['modules'] and name != '__main__' and isinstance(file, str)
        and getattr(module_names(module).get('__spec__'), 'name', None) == name
        and is_users_module(name)
    )


def members_of(name: str) -> Iterator[tuple[str, str, object]]:
    """(class or '', name, value) for all that a module and its own classes define."""
    for key, value in list(module_names(sys.modules.get(name)).items()):
        yield '', key, value
        if issubclass(type(value), type) and type_name(value, '__module__') == name:
            yield from ((key, own, each) for own, each in list(vars(value).items())
                        if not is_of_enum(value, own))


def is_of_enum(cls: object, name: str) -> bool:
    """Saved tables of members would undo an edit of the enum, but only in part."""
    return isinstance(cls, enum.EnumMeta) and (
        name[:1] == name[-1:] == '_' or name in cls.__members__)


class Imported:
    """What a module held when its import or reload ended. Keys are (class or '', name)."""

    def __init__(self, name: str, spec: object, earlier: Imported | None) -> None:
        self.name, self.spec = name, spec
        is_same_run = earlier is not None and earlier.spec is spec
        self.text: Text = earlier.text if earlier and is_same_run else text_of(name)
        # What the import has registered with each function of `functools.singledispatch`.
        self.dispatched: dict[tuple[str, str], dict] = (
            earlier.dispatched if earlier and is_same_run else
            {(cls, key): dict(dispatcher.registry) for cls, key, value in members_of(name)
             if (dispatcher := dispatcher_of(value))})
        # The id of each member's last saved value. A reload keeps members that it does not assign.
        self.saved: dict[tuple[str, str], int] = {}
        # The members that are saved even when they get a function, as `activation = None` may.
        self.variables: set[tuple[str, str]] = set()
        # The objects that the import has made, by id.
        self.made: dict[int, Callable[[], object]] = {}
        # The ids of those that belong to a library, that were never saved, and that cannot be.
        self.of_libraries: set[int] = set()
        self.untried: set[int] = set()
        self.unsavable: set[int] = set()
        for cls, key, value in self.members():
            was_saved = earlier is not None and earlier.saved.get((cls, key)) == id(value)
            if was_saved:
                self.saved[cls, key] = id(value)
            # A function's state may be a library's own table, which its decorator has given it.
            if was_saved or is_essential(value) and not (':' in key and can_change(value)):
                self.variables.add((cls, key))
            elif not is_code(value) or (cls, key) in self.variables:
                self.made[id(value)] = reference_to(value)
                if not is_alike(value):
                    self.untried.add(id(value))
                if cls and ':' not in key and key not in self.text.words:
                    # A base class or a decorator has added it, as ABC adds `_abc_impl`.
                    self.of_libraries.add(id(value))

    def members(self) -> Iterator[tuple[str, str, object]]:
        """The members of the module, and as `function:part` the state of its functions."""
        members = list(members_of(self.name))
        closures = stateful_closures(value for cls, _, value in members if not cls)
        for cls, key, value in members:
            if id(value) in closures:
                self.variables.add((cls, key))
            elif (cls, key) not in self.variables and is_defined_in(self.name, value):
                yield from ((cls, f'{key}:{part}', each)
                            for part, each in state_of(value, self.text))
            if key[:2] != '__':
                yield cls, key, value

    def registrations(self) -> Iterator[tuple[tuple[str, str, str], dict]]:
        """What was registered after the import, under the key by which it is saved."""
        names = module_names(sys.modules.get(self.name))
        for (cls, key), before in self.dispatched.items():
            dispatcher = dispatcher_of((namespace_of(names.get(cls)) if cls else names).get(key))
            if dispatcher and (cls or is_defined_in(self.name, dispatcher)):
                added = {kind: each for kind, each in dispatcher.registry.items()
                         if before.get(kind) is not each and not is_of_import(each)}
                if added:
                    yield (self.name, cls, f'{key}:{STATE}0 dispatch registry'), added

    def is_saved(self, cls: str, key: str, value: object) -> bool:
        is_made = self.has_made(value)
        if is_made and (id(value) in self.unsavable or id(value) in self.of_libraries):
            return False
        if self.saved.get((cls, key)) == id(value) or ':' not in key and is_essential(value):
            return True
        if is_code(value):
            return (cls, key) in self.variables and not is_lazy_table(value)
        return not (is_made and is_alike(value))

    def has_made(self, value: object) -> bool:
        return id(value) in self.made and self.made[id(value)]() is value


IMPORTED: dict[str, Imported] = {}


def is_defined_in(name: str, value: Any) -> bool:
    """Whether this is a function, and not one that the module has only imported."""
    if type(value) is not types.FunctionType:
        return type(value) in (staticmethod, classmethod) or (
            cache_of(value) is not None and namespace_of(value).get('__module__') == name)
    home = module_names(sys.modules.get(value.__module__))
    return value.__module__ == name or home.get(value.__name__) is not value


def text_of(name: str) -> Text:
    content = b''
    with contextlib.suppress(OSError), open(module_names(sys.modules[name])['__file__'], 'rb') as f:
        content = f.read()
    words = set(re.findall(r'\w+', content.decode(errors='ignore')))
    interned = frozenset(map(sys.intern, words))
    return Text(zlib.crc32(content), interned, computed_defaults(content))


def note_imports(is_renewed: bool = False) -> None:
    """Adds new and reloaded modules to `IMPORTED`. With `is_renewed`, reads all modules again."""
    modules, added = OwnModules.found(), []
    for name in IMPORTED.keys() - modules.keys():
        del IMPORTED[name]
    for name, module in modules.items():
        spec, earlier = module_names(module).get('__spec__'), IMPORTED.get(name)
        if is_renewed or earlier is None or earlier.spec is not spec:
            IMPORTED[name] = Imported(name, spec, earlier)
            added.append(IMPORTED[name])
    if untried := set().union(*(each.untried for each in added)):
        # As after `from absl.flags import FLAGS`. A copy would no longer be the library's object.
        tables = [module_names(module) for name, module in list(sys.modules.items())
                  if name not in modules and name not in ('__main__', '__mp_main__', 'builtins')]
        values = itertools.chain(*(each.values() for each in tables))
        found = untried.intersection(map(id, values))
        for each in added:
            each.of_libraries |= found & each.untried


def has_thread(name: str) -> bool:
    """Whether a running thread executes code of this module."""
    return any(name in (type(each).__module__, getattr(vars(each).get('_target'), '__module__', ''))
               for each in threading.enumerate())


LIBRARIES.after_import_or_reload.append(note_imports)


def reference_to(value: object) -> Callable[[], object]:
    """Weak where the class allows it, so that a socket still closes when its module drops it."""
    try:
        return weakref.ref(value)
    except TypeError:
        return lambda: value


def is_saved_with_module(text: str) -> bool:
    """Whether a portable expression leads into a saved variable of one of the user's modules.

    An assignment or a method call there needs no record of its own. To read or repeat it would
    run the user's properties and functions, and so change what later cells compute.
    """
    name, cls, found = module_of(text), '', ATTRIBUTES.search(text)
    if found is None:
        return False
    value: Any = sys.modules.get(name)
    for key in found[1].split('.'):
        try:
            value = inspect.getattr_static(value, key)
        except AttributeError:
            return False
        if issubclass(type(value), types.ModuleType):
            name, cls = module_names(value).get('__name__', ''), ''
        elif issubclass(type(value), type):
            name, cls = type_name(value, '__module__'), key
        elif is_made_by_hand(sys.modules.get(name)):
            # No import finds this module, so it is saved whole, with its functions and data.
            if type(value) in (staticmethod, classmethod):
                value = value.__func__
            if type(value) is types.FunctionType:
                return value.__module__ == name
            return type_name(type(value), '__module__') == name or is_essential(value)
        elif name not in IMPORTED or issubclass(type(value), enum.Enum):
            return False
        elif is_code(value):
            return bool(found[2]) and (is_users_function(value) or type(value) is GENERIC_METHOD)
        else:
            return is_users_object(value) or IMPORTED[name].is_saved(cls, key, value)
    return False


def is_users_function(function: Any) -> bool:
    if type(function) in (staticmethod, classmethod):
        function = function.__func__
    return type(function) in (types.FunctionType, CACHED_FUNCTION) and is_users_module(
        getattr(function, '__module__', None))


def filled_cache(value: Any) -> object:
    """The user's `functools.cache` in or under this function, if it has results. None is saved."""
    for _ in range(MAX_LAYERS):
        if type(value) in (staticmethod, classmethod, property):
            value = value.fget if type(value) is property else value.__func__
        elif type(value) is types.FunctionType:
            caches = (each for each in enclosed_by(value).values() if type(each) is CACHED_FUNCTION)
            value = next(caches, vars(value).get('__wrapped__'))
        else:
            break
    if type(value) is not CACHED_FUNCTION or not value.cache_info().currsize:
        return None
    is_named = hasattr(value, '__qualname__')
    is_libraries = is_named and not is_users_function(value) and is_importable(value)
    return None if is_libraries or value.__module__ == '__main__' else value


def is_of_import(function: Any) -> bool:
    """Whether a module defines and registers it under a name that it uses again, such as `_`."""
    return (type(function) is types.FunctionType and function.__module__ != '__main__'
            and '<' not in function.__qualname__ and not is_importable(function))


def is_essential(value: Any) -> bool:
    if type(value) in METHODS:
        # As after `log = HISTORY.append`.
        return value.__self__ is not None and is_essential(value.__self__)
    return not is_code(value) and (has_state(value) or is_data(value))


def is_alike(value: Any) -> bool:
    """Whether a repeated import gives an object that is as good as this one."""
    if type(value) in METHODS:
        return is_code(value.__self__) or is_alike(value.__self__)
    return is_marker(value) or any(
        full_name(each) in ALIKE or type_name(each, '__module__') in ALIKE
        and each.__name__ not in ('Generic', 'Protocol') for each in type(value).__mro__)


def is_marker(value: object) -> bool:
    """Code compares an empty object such as `MISSING = Missing()` by identity."""
    cls = type(value)
    return (cls.__bases__ == (object,) and cls.__basicsize__ <= Plain.__basicsize__
            and not (namespace_of(value) or getattr(cls, '__slots__', ())))


def is_code(value: object) -> bool:
    """Includes what a library's decorator has made of a function, and a lazy import."""
    cls = type(value)
    if cls is LAZY_IMPORT:
        return True
    if cls in METHODS or cls is functools.partial:
        return cls is types.BuiltinMethodType and isinstance(
            getattr(value, '__self__', None), (types.ModuleType, type, type(None)))
    return issubclass(cls, CODE) or hasattr(cls, '__get__') or is_lazy_table(value) or (
        '__wrapped__' in namespace_of(value) and not is_users_object(value))


def is_users_object(value: object) -> bool:
    return is_users_module(type_name(type(value), '__module__'))


def is_lazy_table(value: object) -> bool:
    """A dictionary that computes its values, as by imports, or one that is linked to such a one."""
    return issubclass(type(value), dict) and any(
        issubclass(cls, dict) and type(cls.values) is types.FunctionType
        for cls in map(type, (value, *namespace_of(value).values())))


def has_state(value: object) -> bool:
    """Whether it is a model, a database, or an object of the user."""
    cls = type(value)
    if is_marker(value):
        return False
    names = [type_name(each, '__module__') for each in cls.__mro__]
    if full_name(cls) in ESSENTIAL_CLASSES or any(map(is_users_module, names)):
        return True
    # A library's own registry, such as `ACT2FN` of transformers, must not become a copy.
    return any(each.partition('.')[0] in MODEL_PACKAGES for each in names) and (
        id(value) not in map(id, module_names(sys.modules.get(names[0])).values()))
