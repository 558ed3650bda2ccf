"""Imports a notebook's libraries before this process knows which state it will load.

An import cannot be undone, and may depend on the "surroundings": sys.path, the working directory
and the environment. So the process loads only a state that includes all preloaded imports, and
whose surroundings the notebook has really had with these libraries imported.
"""

from __future__ import annotations

import itertools
import pickle

from ..buffers.blobs import read_blob
from ..gpu.room import load_stand_in
from ..kernel import HELPER, no_interrupts, no_output
from ..packages import LOADED_PACKAGES
from ..process.ambient import Imports, apply_ambient
from ..process.import_folders import IMPORT_FOLDERS
from ..process.import_guard import IMPORT_GUARD
from ..process.streams import put_streams

IMPORTS = 'ambient:imports'
SURROUNDINGS = ('ambient:path', 'ambient:cwd', 'ambient:environment', 'ambient:hidden-gpus')


class Preloaded:
    modules: set[str] = set()
    # The surroundings that a loaded state may have: this process's own, and the notebook's latest.
    surroundings: list[dict[str, str]] = []


def surroundings_in(units: list[dict]) -> dict[str, str]:
    return {unit['id']: unit['skeleton']['hash'] for unit in units if unit['id'] in SURROUNDINGS}


def imports_in(units: list[dict]) -> tuple[str, ...]:
    blobs = [unit['skeleton'] for unit in units if unit['id'] == IMPORTS]
    return pickle.loads(bytes(read_blob(blobs[0]))) if blobs else ()


def suits(units: list[dict]) -> bool:
    """Whether loading a state with these units gives the same result as in a new process."""
    return not Preloaded.surroundings or (surroundings_in(units) in Preloaded.surroundings
                                          and Preloaded.modules.issubset(imports_in(units)))


def end_preloading(units: list[dict]) -> bool:
    """Call before a state is loaded. False if a new process must load it instead."""
    is_suitable = suits(units)
    Preloaded.modules, Preloaded.surroundings = set(), []
    return is_suitable


def is_library(name: str) -> bool:
    return name.partition('.')[0] not in (IMPORT_FOLDERS.loaded or ())


def handle_preload(request: dict) -> dict:
    """Preloads imports, stopping at the user's first own module, which may still be edited."""
    units = request['units']
    if not suits(units):
        return {'isDone': False}
    load_stand_in()
    with HELPER.lock, no_interrupts(), no_output(), HELPER.shell.builtin_trap, \
            IMPORT_GUARD.importing_unasked():
        if apply_ambient([unit for unit in units if unit['id'] != IMPORTS], early=True):
            return {'isDone': False}
        names = list(itertools.takewhile(is_library, imports_in(units)))
        Imports.give(names)
    put_streams()
    LOADED_PACKAGES.look()
    Preloaded.modules.update(names)
    own, later = surroundings_in(units), surroundings_in(request['later'])
    # Accept the later surroundings only if they have every setting that was applied here. Loading a
    # state does not reset a setting that the state lacks.
    Preloaded.surroundings = [own, later] if own.keys() <= later.keys() else [own]
    return {'isDone': not LOADED_PACKAGES.outdated}
