"""What modules beside the notebook keep in their variables, and in those of their classes."""

import argparse
import contextlib
import io
import itertools
import os
import random
import sys
import types
from collections.abc import Iterator
from typing import Any

from ..problems import noting
from ..support import place
from .ambient import START
from ..gpu.imports import GPU_IMPORTS
from ..pickling.caches import is_data
from ..library_tables import namespace_of
from ..naming import is_users_module, module_names, type_name
from .attached import ModuleValues
from .module_edits import LOADED, checksum_of_run
from .module_holders import held_by, ids_within, put_held
from .repeated_imports import is_unavailable, keeping_files
from .settings import Autoreload

CODE = (types.ModuleType, types.FunctionType, types.BuiltinFunctionType, type)
METHODS = (types.BuiltinMethodType, types.MethodType, types.MethodWrapperType)
MODEL_PACKAGES = ('keras', 'sklearn', 'torch')
STATEFUL_CLASSES = (argparse.Namespace, itertools.count, random.Random, types.SimpleNamespace)
OWN_VALUES = 'values of own modules'
CHECKSUM = '__nbos_checksum__'


class OwnModules:
    """How many modules there were at the last look, and those that are the user's."""

    seen = [0, ()]

    @staticmethod
    def found():
        if len(sys.modules) != OwnModules.seen[0]:
            names = [name for name, module in list(sys.modules.items()) if is_own(name, module)]
            OwnModules.seen = [len(sys.modules), names]
        return OwnModules.last_found()

    @staticmethod
    def last_found() -> dict[str, types.ModuleType]:
        """For use outside a capture, where the number of modules differs from that inside."""
        return {name: sys.modules[name] for name in OwnModules.seen[1] if name in sys.modules}


def is_own(name, module):
    file = module_names(module).get('__file__')
    return (
        name not in START['modules'] and name != '__main__' and isinstance(file, str)
        and getattr(module_names(module).get('__spec__'), 'name', None) == name
        and is_users_module(name)
    )


@place(OWN_VALUES)
class OwnValues:
    """(module, class or '', name) → value. For a name `holder:part`, see module_holders.py."""

    # The values of modules that this process could not import. A later attempt may succeed.
    unplaced: dict[tuple, object] = {}

    @staticmethod
    def take():
        OwnValues.unplaced = {key: each for key, each in OwnValues.unplaced.items()
                              if key[0] not in sys.modules}
        found, held = {}, {}
        for name, module in OwnModules.found().items():
            for cls, key, value in members_of(name, module):
                if is_carried(key, value):
                    found[name, cls, key] = value
                for part, each in held_by(value).items():
                    held[name, cls, f'{key}:{part}'] = each
        shared = ids_within(found.values()) if held else ()
        found.update((key, each) for key, each in held.items() if id(each) in shared)
        for name in dict.fromkeys(name for name, _, _ in found):
            found[name, '', CHECKSUM] = checksum_of_run(name)
        return {**OwnValues.unplaced, **found}

    @staticmethod
    def give(value):
        GPU_IMPORTS.import_now(name for name, _, _ in value)
        # The file may have been deleted or broken since its import, which must not pin.
        missing = set(filter(is_unavailable, dict.fromkeys(name for name, _, _ in value)))
        OwnValues.unplaced = {key: each for key, each in value.items() if key[0] in missing}
        # The list keeps the replaced values alive, so that their ids stay theirs.
        former = [each for name in {name for name, _, _ in value} - missing
                  for _, _, each in members_of(name, sys.modules.get(name))]
        shared = ids_within(former) if any(':' in key for _, _, key in value) else set()
        for (name, cls, key), each in value.items():
            if name not in missing:
                with noting(f'the variables of the module {name} could not be restored'):
                    put_value(name, cls, key, each, shared)


def members_of(name: str, module: object) -> Iterator[tuple[str, str, object]]:
    """(class or '', name, value) for all that a module and its own classes define."""
    for key, value in list(module_names(module).items()):
        if isinstance(value, type) and value.__module__ == name:
            yield from ((key, own, each) for own, each in list(vars(value).items()))
        else:
            yield '', key, value


def put_value(name: str, cls: str, key: str, value: Any, shared: set[int]) -> None:
    key, _, part = key.partition(':')
    owner = sys.modules[name]
    if key == CHECKSUM:
        LOADED[name] = value
        return
    # No cell can have set an attribute that is read-only, such as an enum's member.
    with contextlib.suppress(AttributeError, TypeError):
        owner = getattr(owner, cls) if cls else owner
        if part:
            put_held(vars(owner).get(key), part, value, shared)
        else:
            setattr(owner, key, value)


def is_carried(name: str, value: Any) -> bool:
    if name[:2] == '__':
        return False
    cls = type(value)
    if cls in METHODS:
        # As after `log = HISTORY.append`.
        return is_carried(name, value.__self__) and value.__self__ is not None
    if issubclass(cls, CODE) or hasattr(cls, '__get__') or is_lazy_table(value):
        return False
    return has_state(value) or is_data(value) or is_log(value)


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
    names = (type_name(each, '__module__') for each in cls.__mro__)
    return any(each.partition('.')[0] in MODEL_PACKAGES or is_users_module(each) for each in names)


def is_log(value: Any) -> bool:
    """An open text file for writing. A repeated import may open another, named after the time."""
    if type(value) is not io.TextIOWrapper or getattr(value.buffer, 'closed', True):
        return False
    name = getattr(value, 'name', None)
    return isinstance(name, (str, os.PathLike)) and value.writable() and os.path.isfile(name)


def update_modules() -> None:
    """Call before saved values are given: a reload or an import would undo them."""
    reloader = Autoreload.reloader()
    if reloader is not None and reloader.enabled:
        with noting('%autoreload failed in this process'), keeping_files():
            reloader.check()
    for each in (OwnValues, ModuleValues):
        if each.unplaced:
            each.give(each.unplaced)
