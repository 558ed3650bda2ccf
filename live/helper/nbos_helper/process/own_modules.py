"""What modules beside the notebook keep in their variables, and in those of their classes."""

import contextlib
import re
import sys
from typing import Any

from ..kernel import HELPER
from ..problems import Problems, noting
from ..support import MODULE_VARIABLES, place
from ..gpu.imports import GPU_IMPORTS
from .attached import ModuleValues
from .module_edits import LOADED, text_of_run
from .module_holders import held_by, ids_within, put_held
from .module_variables import (
    IMPORTED, is_of_enum, loses_cached_objects, members_of, note_imports,
)
from .portable import module_of
from .repeated_imports import is_unavailable
from .set_up import last_reload
from .settings import Autoreload

OWN_VALUES = 'values of own modules'
TEXT = '__nbos_text__'
# A standby repeats reloads, which reset a module. This entry changes with each reload,
# so that the standby then gets the values again, even if they are the same as before.
LAST_CALL = '__nbos_last_call__'
# The functions whose cached objects a new process lacks.
CACHING = '__nbos_caching__'
UNCACHED = '`%s.%s` creates its cached object again in this process, so changes may be lost'
ONLY_IN_VARIABLES = 'only variables that hold the old object keep them'


@place(OWN_VALUES)
class OwnValues:
    """(module, class or '', name) → value. For a name `holder:part`, see module_holders.py."""

    # The values of modules that this process could not import. A later attempt may succeed.
    unplaced: dict[tuple, object] = {}

    @staticmethod
    def take():
        OwnValues.unplaced = {key: each for key, each in OwnValues.unplaced.items()
                              if key[0] not in sys.modules}
        found, held, callables = {}, {}, {}
        note_imports()
        in_notebook = notebook_ids() if IMPORTED else set()
        for name, imported in list(IMPORTED.items()):
            found.update(imported.shared_with(in_notebook))
            for cls, key, value in members_of(name):
                if imported.is_saved(cls, key, value):
                    found[name, cls, key] = value
                    imported.saved[cls, key] = id(value)
                elif not cls and key[:1] != '_' and callable(value):
                    callables[name, key] = value
                for part, each in held_by(value).items():
                    held[name, cls, f'{key}:{part}'] = each
        MODULE_VARIABLES.clear()
        MODULE_VARIABLES.update(found)
        shared = ids_within(found.values()) if held or callables else set()
        found.update((key, each) for key, each in held.items() if id(each) in shared)
        named = in_notebook | shared
        for (name, key), function in callables.items():
            if loses_cached_objects(function, named, shared):
                found.setdefault((name, '', CACHING), []).append(key)
        for name in dict.fromkeys(name for name, _, _ in found):
            found[name, '', TEXT] = text_of_run(name)
        if found and (number := last_reload()):
            found[next(iter(found))[0], '', LAST_CALL] = number
        return {**OwnValues.unplaced, **found}

    @staticmethod
    def give(value):
        GPU_IMPORTS.import_now(name for name, _, _ in value)
        # The file may have been deleted or broken since its import, which must not pin.
        missing = set(filter(is_unavailable, dict.fromkeys(name for name, _, _ in value)))
        OwnValues.unplaced = {key: each for key, each in value.items() if key[0] in missing}
        # The list keeps the replaced values alive, so that their ids stay theirs.
        former = [each for name in {name for name, _, _ in value} - missing
                  for _, _, each in members_of(name)]
        shared = ids_within(former) if any(':' in key for _, _, key in value) else set()
        for (name, cls, key), each in value.items():
            if name not in missing and key != LAST_CALL:
                with noting(f'the variables of the module {name} could not be restored'):
                    put_value(name, cls, key, each, shared)


def notebook_ids() -> set[int]:
    return {id(value) for name, value in list(HELPER.shell.user_ns.items())
            if str(name)[:1] != '_' and name not in HELPER.excluded}


def put_value(name: str, cls: str, key: str, value: Any, shared: set[int]) -> None:
    key, _, part = key.partition(':')
    owner = sys.modules[name]
    if key == TEXT:
        LOADED[name] = value
        return
    if key == CACHING:
        for each in value:
            Problems.others.setdefault(UNCACHED % (name, each), ONLY_IN_VARIABLES)
        return
    # No cell can have set an attribute that is read-only.
    with contextlib.suppress(AttributeError, TypeError):
        owner = getattr(owner, cls) if cls else owner
        if is_of_enum(owner, key):
            return
        if part:
            put_held(vars(owner).get(key), part, value, shared)
        else:
            setattr(owner, key, value)
            if name in IMPORTED:
                IMPORTED[name].saved[cls, key] = id(value)


def variable_name(key: tuple[str, ...]) -> str:
    return '.'.join(filter(None, key))


def path_in_module(path: str, values: dict) -> str:
    """Turns the path at which verification found a difference into one that the user can type."""
    return re.sub(rf'^{OWN_VALUES}\.values\(\)\[(\d+)\]',
                  lambda found: variable_name(list(values)[int(found[1])]), path)


def update_modules() -> None:
    """Call before saved values are given: a reload or an import would undo them."""
    reloader = Autoreload.reloader()
    if reloader is not None and reloader.enabled:
        with noting('%autoreload failed in this process'):
            reloader.check()
    # This process has imported one by one what the cell imported at once.
    note_imports(is_renewed=True)
    place_waiting_values()


def place_waiting_values() -> None:
    """Restores the saved values of modules whose import was delayed."""
    for each in (OwnValues, ModuleValues):
        if each.unplaced:
            each.give(each.unplaced)


def modules_with_waiting_values() -> set[str]:
    return {*(key[0] for key in OwnValues.unplaced),
            *(module_of(target[0]) for target in ModuleValues.unplaced)}
