"""Which variables of the user's modules are saved, and which a repeated import makes anew.

Data, models and the user's objects are always saved. Any other value is saved if it was assigned
after the import, as with `global tokenizer`: no import would bring that value back.
"""

from __future__ import annotations

import argparse
import enum
import functools
import inspect
import io
import itertools
import os
import random
import re
import sys
import types
import weakref
from collections.abc import Callable, Iterator
from typing import Any

from ..library_tables import LIBRARIES, namespace_of
from ..naming import (
    is_made_by_hand, is_users_module, module_names, modules_stamp, place_in_library, type_name,
)
from ..pickling.caches import is_data, results_of
from ..pickling.refused import refusal_of
from .ambient import START
from .module_holders import enclosed_by
from .portable import module_of

CODE = (types.ModuleType, types.FunctionType, types.BuiltinFunctionType, type)
METHODS = (types.BuiltinMethodType, types.MethodType, types.MethodWrapperType)
MODEL_PACKAGES = frozenset(
    'catboost keras lightgbm omegaconf sklearn tokenizers torch transformers xgboost'.split())
STATEFUL_CLASSES = (argparse.Namespace, itertools.count, random.Random, types.SimpleNamespace)
CACHED_FUNCTION = type(functools.cache(id))
# A cache with more results than this only saves time.
MOST_CACHED = 8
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
        # The id of each member's last saved value. A reload keeps members that it does not assign.
        self.saved: dict[tuple[str, str], int] = {}
        # The members that are saved even when they get a function, as `activation = None` may.
        self.variables: set[tuple[str, str]] = set()
        # The objects that each process makes for itself, by id.
        self.remade: dict[int, Callable[[], object]] = {}
        for cls, key, value in members_of(name):
            if key[:2] == '__':
                continue
            was_saved = earlier is not None and earlier.saved.get((cls, key)) == id(value)
            if was_saved:
                self.saved[cls, key] = id(value)
            if was_saved or is_always_saved(value):
                self.variables.add((cls, key))
            elif not is_code(value):
                self.remade[id(value)] = reference_to(value)

    def is_saved(self, cls: str, key: str, value: object) -> bool:
        if key[:2] == '__':
            return False
        if is_always_saved(value) or self.saved.get((cls, key)) == id(value):
            return True
        if is_code(value):
            return (cls, key) in self.variables and not is_lazy_table(value)
        return not (self.remakes(value) or any(each.remakes(value) for each in IMPORTED.values()))

    def shared_with(self, in_notebook: set[int]) -> dict[tuple[str, str, str], object]:
        """The objects that a notebook's variable saves anyway, as after `from m import parser`.

        The module must get the same copy, not a new object. Its other objects of that library are
        saved too, because they may be parts of the first, as a subparser is.
        """
        if in_notebook.isdisjoint(self.remade):
            return {}
        objects = {(self.name, cls, key): value for cls, key, value in members_of(self.name)
                   if self.remakes(value) and not is_users_object(value)
                   and refusal_of(type(value)) is None and place_in_library(key, value) is None}
        packages = {package_of(each) for each in objects.values() if id(each) in in_notebook}
        return {key: each for key, each in objects.items() if package_of(each) in packages}

    def remakes(self, value: object) -> bool:
        return id(value) in self.remade and self.remade[id(value)]() is value


IMPORTED: dict[str, Imported] = {}


def note_imports(is_renewed: bool = False) -> None:
    """Adds new and reloaded modules to `IMPORTED`. With `is_renewed`, reads all modules again."""
    modules = OwnModules.found()
    for name in IMPORTED.keys() - modules.keys():
        del IMPORTED[name]
    for name, module in modules.items():
        spec, earlier = module_names(module).get('__spec__'), IMPORTED.get(name)
        if is_renewed or earlier is None or earlier.spec is not spec:
            IMPORTED[name] = Imported(name, spec, earlier)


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
            return type_name(type(value), '__module__') == name or is_always_saved(value)
        elif name not in IMPORTED or issubclass(type(value), enum.Enum):
            return False
        elif is_code(value):
            return bool(found[2]) and is_users_function(value)
        else:
            return is_users_object(value) or IMPORTED[name].is_saved(cls, key, value)
    return False


def is_users_function(function: Any) -> bool:
    if type(function) in (staticmethod, classmethod):
        function = function.__func__
    return type(function) in (types.FunctionType, CACHED_FUNCTION) and is_users_module(
        getattr(function, '__module__', None))


def loses_cached_objects(function: Any, named: set[int], saved: set[int]) -> bool:
    """Whether a loader or a singleton has objects with state in a cache that is not saved.

    Mutable data counts if a variable names it, because cells then often change it.
    """
    if type(function) is CACHED_FUNCTION:
        is_few = 0 < function.cache_info().currsize <= MOST_CACHED
        kept = [result for _, result in results_of(function)] if is_few else []
    else:
        kept = [each for table in enclosed_by(function).values()
                if type(table) is dict and len(table) <= MOST_CACHED and id(table) not in saved
                for each in table.values()]
    return any(has_state(each) or id(each) in named and type(each).__hash__ is None
               for result in kept
               for each in (result[:MOST_CACHED] if type(result) is tuple else (result,))
               if not is_code(each))


def is_always_saved(value: Any) -> bool:
    if type(value) in METHODS:
        # As after `log = HISTORY.append`.
        return value.__self__ is not None and is_always_saved(value.__self__)
    return not is_code(value) and (has_state(value) or is_data(value) or is_log(value))


def is_code(value: object) -> bool:
    cls = type(value)
    return issubclass(cls, CODE) or hasattr(cls, '__get__') or is_lazy_table(value)


def package_of(value: object) -> str:
    """The top-level package of the value's class, or of its object's if it is a method."""
    owner = value.__self__ if type(value) in METHODS else value
    return type_name(type(owner), '__module__').partition('.')[0]


def is_users_object(value: object) -> bool:
    return is_users_module(type_name(type(value), '__module__'))


def is_lazy_table(value: object) -> bool:
    """A dictionary that computes its values, as by imports, or one that is linked to such a one."""
    return issubclass(type(value), dict) and any(
        issubclass(cls, dict) and type(cls.values) is types.FunctionType
        for cls in map(type, (value, *namespace_of(value).values())))


def has_state(value: object) -> bool:
    """Whether it is a model, settings, or an object of the user. Imports make the others anew."""
    cls = type(value)
    if cls in STATEFUL_CLASSES:
        return True
    if cls.__bases__ == (object,) and not (namespace_of(value) or hasattr(cls, '__slots__')):
        # Code compares a marker such as `MISSING = Missing()` by identity.
        return False
    names = [type_name(each, '__module__') for each in cls.__mro__]
    if any(map(is_users_module, names)):
        return True
    # A library's own registry, such as `ACT2FN` of transformers, must not become a copy.
    return any(each.partition('.')[0] in MODEL_PACKAGES for each in names) and (
        id(value) not in map(id, module_names(sys.modules.get(names[0])).values()))


def is_log(value: Any) -> bool:
    """An open text file for writing. A repeated import may open another, named after the time."""
    if type(value) is not io.TextIOWrapper or getattr(value.buffer, 'closed', True):
        return False
    name = getattr(value, 'name', None)
    return isinstance(name, (str, os.PathLike)) and value.writable() and os.path.isfile(name)
