"""Tells the user which saved values this process lacks, and loads them once the cause is gone."""

from __future__ import annotations

import contextlib
import importlib
import sys
import types
from collections.abc import Callable, Collection, Iterator
from typing import Any

from ..buffers.blobs import BlobRefused
from ..gpu.cards import CARDS
from ..kernel import HELPER, no_output
from ..libraries.loguru import Sinks
from ..library_tables import LIBRARIES
from ..loss import Loss
from ..namespace.apply import LoadActs, apply_state
from ..namespace.capture import shrink_unloaded
from ..namespace.units import is_output
from ..naming import module_names
from ..problems import ImportRefused, error_text, noting
from ..process.ambient import Imports, keeping_settings, without_repeated_effects
from ..process.attached import LogFilters, LogHandlers, ModuleValues
from ..process.import_guard import IMPORT_GUARD, stamp_at
from ..process.module_edits import follow_edits
from ..process.own_modules import (
    OWN_VALUES, OwnValues, modules_with_waiting_values, place_waiting_values, variable_name,
)
from ..process.recorded import REGISTRY
from ..process.repeated_imports import NOT_IMPORTED, not_imported
from ..process.streams import put_streams
from ..process.torch_contexts import contexts_aside
from ..process.world import Sources
from ..wire.files import rewind_emptied
from .progress import refusing_imports
from .records import TRACKER, attach_loaded, remaining_unit

VARIABLES_OF = 'the variables of the module %s'
NOT_RETRIED = 'the values that are not loaded could not be tried again'


class Retry:
    # As of the last attempt: the result of `surroundings`, and the wanted modules already imported.
    seen: object = None
    imported: set = set()
    # The modules whose import the agent has given up.
    hung_imports: Collection[str] = ()
    # The units whose next attempt waits for a cell with enough GPUs.
    awaiting_lease: set[str] = set()
    # The causes of missing values that this process has already reported to the user.
    told: set[str] = set()


def failed_records() -> list[Any]:
    return [each for each in REGISTRY.unloaded() if each.unloaded.error is not None]


def has_work() -> bool:
    return bool(failed_records() or modules_with_waiting_values())


def surroundings(of_imports: object = None) -> object:
    """A fingerprint of everything that failed loads depend on. They are retried when it changes."""
    errors = [each.unloaded.error for each in failed_records()]
    files = [each.filename for each in errors if isinstance(each, OSError)]
    missing = [each.name for each in errors if isinstance(each, ImportError) and each.name]
    files += [name.replace('.', '/') + end for name in missing for end in ('', '.py')]
    return (of_imports or IMPORT_GUARD.surroundings(),
            [stamp_at(each) for each in files if type(each) is str])


def wanted_modules() -> set[str | None]:
    errors = [each.unloaded.error for each in failed_records()]
    return {*modules_with_waiting_values(),
            *(each.module for each in errors if isinstance(each, ImportRefused)),
            *(each.name for each in errors if isinstance(each, ImportError))}


def has_new_module() -> bool:
    return not sys.modules.keys().isdisjoint(wanted_modules() - Retry.imported)


def after_update(update: dict) -> None:
    Retry.hung_imports = update.get('hungImports', ())
    after_load()


def after_load() -> None:
    for record in REGISTRY.unloaded():
        record.unloaded.accept_stand_ins()
    if has_work() and Retry.seen is None:
        Retry.seen = surroundings(IMPORT_GUARD.refused_in)
    Retry.imported = wanted_modules() & sys.modules.keys()


@contextlib.contextmanager
def loading() -> Iterator[None]:
    with noting(NOT_RETRIED), HELPER.lock, no_output(), HELPER.shell.builtin_trap, \
            contexts_aside(is_inside_cell=True), IMPORT_GUARD.importing_unasked(), \
            refusing_imports(Retry.hung_imports):
        yield
        follow_edits()
    put_streams()
    Retry.seen = None
    after_load()


def retry_before_cell() -> None:
    """An interrupt may end this. The values then stay saved, and wait for the next cell."""
    # The agent retries a unit that waits for a GPU, unless this process has saved its remainder.
    on_cards = [each for each in REGISTRY.unloaded() if 0 < each.cards <= len(CARDS.lease) and (
        each.unloaded.is_resaved if each.is_waiting else each.id in Retry.awaiting_lease)]
    is_due = has_work() and (surroundings() != Retry.seen or has_new_module())
    if HELPER.cell is not None:
        # A standby that takes over loads what it was not allowed to load before.
        is_due |= any(isinstance(each.unloaded.error, LoadActs) for each in failed_records())
    if not (is_due or on_cards):
        return
    with loading():
        for record in REGISTRY.unloaded():
            record.unloaded.give_up_assigned(HELPER.shell.user_ns)
        if is_due:
            importlib.invalidate_caches()
            with keeping_settings():
                Imports.give(list(not_imported()))
                reload_repaired()
        load_again({*on_cards, *(failed_records() if is_due else ())})


def retry_after_import() -> None:
    """The rest of the cell finds the saved variables in a module that the cell has imported."""
    if HELPER.cell is None or IMPORT_GUARD.thread is not None or not has_work():
        return
    if has_new_module():
        with loading():
            load_again(set(failed_records()))
            rewind_emptied()


def keep_settings_around(name: str) -> Callable[[], None] | None:
    """On a plain kernel the import of a waiting module does nothing, so its settings are undone."""
    if name not in NOT_IMPORTED or name in sys.modules or IMPORT_GUARD.thread is not None:
        return None
    back = contextlib.ExitStack()
    back.enter_context(keeping_settings())
    back.callback(LogHandlers.resume_files)
    back.callback(rewind_emptied)
    if sinks := Sinks.set_aside():
        back.callback(Sinks.give, sinks)
    for place in (LogHandlers, LogFilters, ModuleValues):
        if value := place.take():
            back.callback(place.give, value)
    return back.close


LIBRARIES.after_import_or_reload.append(retry_after_import)
LIBRARIES.around_module = keep_settings_around


def load_again(records: set[Any]) -> None:
    place_waiting_values()
    for record in records:
        record.unloaded.accept_stand_ins()
    shrink_unloaded(HELPER.shell.user_ns, REGISTRY)
    units = [remaining_unit(each) for each in records if each.cards <= len(CARDS.lease)]
    Retry.awaiting_lease |= {each.id for each in records}
    Retry.awaiting_lease -= {unit['id'] for unit in units}
    update = {'reset': False, 'units': units, 'dropped': [], 'devices': CARDS.lease,
              'salvages': True, 'onlyAdds': True}
    apply_state(HELPER.shell.user_ns, update, REGISTRY, TRACKER.read_blob)
    attach_loaded()
    for unit in units:
        record = REGISTRY.units[unit['id']]
        if record.is_waiting:
            record.unloaded.is_resaved = True
    HELPER.verified, HELPER.foreign = False, True


def reload_repaired() -> None:
    """Reloads edited modules that failed units refer to, in case the edit has repaired a class.

    Only new names, and the definitions that the unloaded values refer to, come from the edited
    file. The module's other attributes keep their current values.
    """
    edited = Sources.edited_on_disk()
    skeletons = [bytes(TRACKER.read_blob(each.unloaded.unit['skeleton']))
                 for each in failed_records()
                 if edited and not isinstance(each.unloaded.error, (OSError, BlobRefused))]
    for name in edited:
        pickles = [each for each in skeletons if name.encode() in each]
        if not pickles:
            continue
        names = module_names(sys.modules[name])
        before = dict(names)
        kept = {key: value for key, value in before.items() if key[:2] != '__' and not (
            isinstance(value, (type, types.FunctionType))
            and any(key.encode() in each for each in pickles))}
        saved = OwnValues.take()
        # The next note then names the edit.
        Sources.saved[name] = Sources.here[name].digest
        with noting(f'the edits of the module {name} could not be applied'), \
                without_repeated_effects():
            try:
                importlib.reload(sys.modules[name])
            except BaseException:
                names.update(before)
                raise
        names.update(kept)
        OwnValues.give(saved)


def names_of(unloaded: Any) -> list[str]:
    """The names of a unit's unloaded values, as the user knows them."""
    names = [name for name in unloaded.placeholders if not is_output(name)]
    for place, keys in unloaded.entries.items():
        if place == OWN_VALUES and keys:
            names += [variable_name(key) if key[0] in sys.modules else VARIABLES_OF % key[0]
                      for key, in keys.values() if key[2][:2] != '__']
        else:
            names += list(unloaded.labels(place)) or [place]
    return names


def stand_in_names() -> set[str]:
    """The unloaded variables of modules that hold their import's value instead of a placeholder."""
    return {variable_name(key) for record in REGISTRY.unloaded()
            for at, (key,) in (record.unloaded.entries.get(OWN_VALUES) or {}).items()
            if (OWN_VALUES, at) in record.unloaded.stand_ins}


def take_unloaded_losses() -> list[Loss]:
    """Those of each cause are returned once in each process."""
    # cause → its errors, and the names that are missing for it
    missing: dict[str, tuple[list, set[str]]] = {}

    def add(cause: str, error: BaseException | None, names: list[str]) -> None:
        if names:
            errors, known = missing.setdefault(cause, ([], set()))
            errors.append(error)
            known.update(names)

    for record in REGISTRY.unloaded():
        if not record.is_waiting:
            add(record.unloaded.message, record.unloaded.error, names_of(record.unloaded))
    for module in modules_with_waiting_values() & not_imported().keys():
        add(error_text(not_imported()[module]), not_imported()[module], [VARIABLES_OF % module])
    fresh, Retry.told = missing.keys() - Retry.told, set(missing)
    return [loss for cause in sorted(fresh) for loss in losses_for(cause, *missing[cause])]


def losses_for(cause: str, errors: list, names: set[str]) -> list[Loss]:
    cause = cause.partition('\n')[0]
    ordered = sorted(names, key=lambda name: (' ' in name, name))
    modules = {each.module for each in errors
               if isinstance(each, ImportRefused) and each.kind != 'broken'}
    if modules:
        detail = f'`import {", ".join(sorted(modules))}`. That is left to you, because {cause}'
        return [Loss('awaits import', name, detail) for name in ordered]
    return [*(Loss('given up' if errors[0] is None else 'unloaded', name, cause)
              for name in ordered),
            *(Loss('stand-in', name) for name in sorted(names & stand_in_names()))]
