"""What modules beside the notebook keep in their variables, and in those of their classes."""

import contextlib
import re
import sys
from typing import Any

from ..pickling.whole import can_travel
from ..problems import note_loss, noting
from ..support import MODULE_VARIABLES, place
from ..gpu.imports import GPU_IMPORTS
from .attached import ModuleValues
from .module_edits import LOADED, text_of_run
from .module_holders import STATE, held_by, ids_within, put_held, put_state
from .module_variables import (
    IMPORTED, filled_cache, has_thread, is_of_enum, members_of, note_imports,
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
# The functions whose cached results a new process lacks.
CACHING = '__nbos_caching__'
# The objects that the import has made, and that cannot be saved.
UNSAVED = '__nbos_unsaved__'


@place(OWN_VALUES)
class OwnValues:
    """(module, class or '', name) → value. For a name `holder:part`, see module_holders.py."""

    # The values of modules that this process could not import. A later attempt may succeed.
    unplaced: dict[tuple, object] = {}
    # The names of the objects that the last `take` has left out, because they cannot be saved.
    unsaved: list[str] = []
    # The names of the functions whose cached results the last `take` has left out.
    caching: list[str] = []
    # The entries of the last `take` that list both. This process lacks nothing of what they name.
    left_out: dict[tuple, list[str]] = {}

    @staticmethod
    def take():
        OwnValues.unplaced = {key: each for key, each in OwnValues.unplaced.items()
                              if key[0] not in sys.modules}
        found, held, caches, unsaved = {}, {}, {}, {}
        note_imports()
        for name, imported in list(IMPORTED.items()):
            for cls, key, value in imported.members():
                if imported.is_saved(cls, key, value):
                    found[name, cls, key] = value
                    imported.saved[cls, key] = id(value)
                elif id(value) in imported.unsavable and imported.has_made(value):
                    if ':' not in key or id(value) not in unsaved:
                        unsaved[id(value)] = name, cls, key
            for cls, key, value in members_of(name):
                if cache := filled_cache(value):
                    if id(cache) not in caches or cache.__module__ == name:
                        caches[id(cache)] = name, cls, key
                for part, each in held_by(value).items():
                    held[name, cls, f'{key}:{part}'] = each
        MODULE_VARIABLES.clear()
        MODULE_VARIABLES.update(found)
        shared = ids_within(found.values()) if held else set()
        found.update((key, each) for key, each in held.items() if id(each) in shared)
        for imported in list(IMPORTED.values()):
            found.update(imported.registrations())
        left_out = OwnValues.left_out = {}
        for key in caches.values():
            left_out.setdefault((key[0], '', CACHING), []).append(variable_name(key[1:]))
        OwnValues.caching = sorted(map(variable_name, caches.values()))
        OwnValues.unsaved = sorted(map(variable_name, unsaved.values()))
        for key in unsaved.values():
            left_out.setdefault((key[0], '', UNSAVED), []).append(variable_name(key))
        found.update(left_out)
        for name in dict.fromkeys(name for name, _, _ in found):
            found[name, '', TEXT] = text_of_run(name)
        if found and (number := last_reload()):
            found[next(iter(found))[0], '', LAST_CALL] = number
        return {**OwnValues.unplaced, **found}

    @staticmethod
    def sift(run: Any, values: dict, has_refused: bool) -> bool:
        """Takes the objects out of `values` that an import has made and no capture could save.

        An import's thread uses the objects of that import, so these must not be replaced either.
        Returns whether `values` has changed.
        """
        is_changed = False
        for name, imported in IMPORTED.items():
            untried, imported.untried = imported.untried - imported.of_libraries, set()
            is_in_use = bool(untried) and has_thread(name)
            for key, each in values.items() if is_in_use or untried and has_refused else ():
                if id(each) in untried and (is_in_use or not can_travel(run, None, each)):
                    imported.unsavable.add(id(each))
                    IMPORTED.get(key[0], imported).saved.pop(key[1:], None)
                    is_changed = True
        if is_changed:
            values.clear()
            values.update(run.registry.attached().get(OWN_VALUES, {}))
        return is_changed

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
            is_own_list = key in (CACHING, UNSAVED) and each is OwnValues.left_out.get(
                (name, cls, key))
            if name not in missing and key != LAST_CALL and not is_own_list:
                with noting(f'the variables of the module {name} could not be restored'):
                    put_value(name, cls, key, each, shared)


def put_value(name: str, cls: str, key: str, value: Any, shared: set[int]) -> None:
    key, _, part = key.partition(':')
    owner = sys.modules[name]
    if key == TEXT:
        LOADED[name] = value
        return
    if key in (CACHING, UNSAVED):
        for each in value:
            note_loss(*(('cache', f'{name}.{each}') if key == CACHING else ('made anew', each)))
        return
    # No cell can have set an attribute that is read-only.
    with contextlib.suppress(AttributeError, TypeError):
        owner = getattr(owner, cls) if cls else owner
        if is_of_enum(owner, key):
            return
        imported = IMPORTED.get(name)
        if part.startswith(STATE):
            put_state(vars(owner).get(key), part, value, imported.text.checksum if imported else 0)
        elif part:
            put_held(vars(owner).get(key), part, value, shared)
        else:
            setattr(owner, key, value)
        if imported:
            imported.saved[cls, f'{key}:{part}' if part else key] = id(value)


def variable_name(key: tuple[str, ...]) -> str:
    return '.'.join(filter(None, key)).partition(':' + STATE)[0]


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
