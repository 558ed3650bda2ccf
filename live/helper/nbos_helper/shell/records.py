"""Records: what changed, written whole to the spool before the agent hears of it."""

from __future__ import annotations

import contextlib
import gc
import json
import os
import sys
import time
from collections.abc import Iterator

from ..budget import Limit, PutOff
from ..cell_names import ALL_NAMES
from ..loss import sentences
from ..need.reach import LastOutputs, names_in, units_reached
from ..problems import Problems, noting
from ..process.recorded import REGISTRY
from .activity import Background, activity
from ..process.ambient import (
    AMBIENT, AMBIENT_KIND, apply_ambient, capture_ambient, import_waiting, reset_ambient,
)
from ..process.attached import attach
from ..namespace.unloaded import with_entries
from ..namespace.apply import apply_state, unit_to_retry
from ..buffers.blobs import room_fields, write_whole
from ..namespace.capture import capture, shrink_unloaded
from ..namespace.registry import UnitRecord
from ..process.history import HistoryRecord, apply_history, capture_history
from ..kernel import (
    HELPER, RECORD_FORMAT, RECORD_INLINE_BYTES, REPLY_RECORD_BYTES, no_interrupts, no_output,
    no_warnings,
)
from ..process.libraries import Changes
from ..process.library_state import watch_preloaded
from ..process.import_folders import IMPORT_FOLDERS
from ..process.import_guard import IMPORT_GUARD
from ..process.module_edits import follow_edits
from ..process.own_modules import update_modules
from ..packages import LOADED_PACKAGES
from .backlog import BACKLOG, names_of
from .leftovers import leftover_fields
from .losses import Losses, after_loading, keep_untold, unit_if_changed
from .pins import Pin, caveat_pins, find_pins
from .plain_cells import PLAIN
from .progress import refusing_imports
from ..process.set_up import capture_set_up, forget_set_up, repeat_set_up
from ..process.streams import put_streams
from ..process.torch_contexts import contexts_aside
from ..process.untested import find_untested, untested_libraries
from ..process.world import Drift, Sources
from ..room import SHORTAGE
from ..support import PLACES
from ..gpu.caches import cached_bytes
from ..gpu.cards import CARDS
from ..gpu.parking import Parking, why_not_park
from ..gpu.unleased import Unleased
from .told import NAMES_SHOWN, Told, note_jobs
from ..buffers.tracker import BufferTracker
from ..verify.failures import (
    failed_units, import_pin_reasons, remaining_failures, take_damaged, take_notes,
)

TRACKER = BufferTracker()


@contextlib.contextmanager
def marked_as_recording() -> Iterator[None]:
    """If the process dies meanwhile, the agent sees from this file that no code of the cell ran."""
    path = os.path.join(HELPER.directory, 'recording')
    with contextlib.suppress(OSError):
        os.truncate(path, 1)
    try:
        yield
    finally:
        with contextlib.suppress(OSError):
            os.truncate(path, 0)


@marked_as_recording()
def capture_delta(reached, copies, goes_on=False, limit=None):
    """The Delta of log/entries.ts since the last one; `reached`: names to look at, None for all."""
    HELPER.inline_left = RECORD_INLINE_BYTES
    keep_untold()
    reached = ALL_NAMES if BACKLOG.cells else reached
    running = Background.look(REGISTRY.idle_workers)
    Changes.is_due |= HELPER.foreign or reached is ALL_NAMES and Changes.is_put_off
    if HELPER.foreign:
        # Threads and callbacks reach anything, whatever the cell names.
        reached = ALL_NAMES
    # Before the capture, so that the mark of a callback that ends meanwhile stays.
    was_foreign = HELPER.foreign
    HELPER.verified = reached is ALL_NAMES or HELPER.verified and PLAIN.is_running
    HELPER.foreign = False
    if reached is ALL_NAMES:
        PLAIN.begin_check()
        SHORTAGE.clear()
    REGISTRY.loaded_places.clear()
    limits = {'quotaBytes': HELPER.quota_bytes, 'excluded': HELPER.excluded,
              'copies': copies, 'aliases': LastOutputs.take(), 'limit': limit}
    idle_workers = len(REGISTRY.idle_workers)
    # A GPU writes into registered host memory without marking its pages.
    TRACKER.trusts_pages = not (CARDS.has_started and (CARDS.lease or BACKLOG.had_lease))
    try:
        with no_warnings():
            delta = capture(HELPER.shell.user_ns, reached, REGISTRY, TRACKER, limits)
    except PutOff:
        HELPER.verified = False
        HELPER.foreign |= was_foreign and not copies.is_put_off
        raise
    BACKLOG.saved(REGISTRY, copies, goes_on)
    if len(REGISTRY.idle_workers) > idle_workers:
        running = activity(REGISTRY.idle_workers)
    with noting('the libraries in use could not be listed'):
        find_untested(delta['units'])
    ambient = capture_ambient(notes=False)
    delta['unreplicated'] += [
        {'name': name, 'reason': reason} for name, reason in sorted(Problems.unsaved.items())]
    # The cause may pass, so the next idle check must try again.
    HELPER.verified &= not Problems.unsaved
    pins = find_pins(delta['unreplicated'], running)
    if any(pin.kind == 'memory' for pin in pins):
        SHORTAGE.of_memory()
    note_jobs()
    failures = remaining_failures(HELPER.shell.user_ns, REGISTRY)
    if HELPER.cell is not None and not Losses.is_due:
        note_problems()
    HELPER.pins = [
        *(Pin('unverified', name, reason) for name, reason in failures.items()),
        *pins,
        *(Pin('import', '', reason) for reason in import_pin_reasons()),
        *caveat_pins(),
    ]
    ambient += capture_ambient(notes=True)
    delta['units'] = capture_history() + ambient + capture_set_up() + delta['units']
    delta.update(pin_fields(HELPER.pins))
    delta['unreplicated'] = [
        *({'name': name, 'reason': reason} for name, reason in failures.items()),
        *(each for each in delta['unreplicated'] if each['name'] not in failures),
    ]
    HELPER.unreplicated = delta['unreplicated']
    HELPER.state_bytes = delta['stateBytes']
    LOADED_PACKAGES.look()
    return delta


def note_problems() -> None:
    losses = take_damaged(REGISTRY)[:NAMES_SHOWN] + Problems.take_losses()
    Told.waiting += take_notes()[:NAMES_SHOWN] + sentences(losses)


def pin_fields(pins: list[Pin]) -> dict[str, list[str]]:
    """The pins as the `PinFields` of live/protocol/log/reasons-to-keep-process.ts."""
    details = {'pinKinds': [pin.kind for pin in pins], 'pinVariables': [pin.name for pin in pins]}
    unchecked = BACKLOG.unchecked_names(REGISTRY)
    return {'pinned': [pin.line() for pin in pins], **(details if pins else {}),
            **({'unchecked': unchecked} if unchecked else {})}


def write_record(name, reached):
    """Captures and spools one record; what fails inside is told in it, never to the user's cell."""
    with HELPER.lock, no_interrupts(), contexts_aside(is_inside_cell=True):
        record = make_record(lambda: delta_inside_cell(reached))
        REGISTRY.release_held()
        put_record(name, record, json.dumps(record))
    return record


def add_record(reply, name, reached):
    """Captures a record and puts it into the reply, or into the spool if either is large."""
    with HELPER.lock, contexts_aside():
        record = make_record(lambda: delta_after_cell(reached))
        text = json.dumps(record)
        if isinstance(reply, dict) and max(len(text), len(str(reply))) <= REPLY_RECORD_BYTES:
            reply['nbos_record'] = text
        elif not isinstance(reply, dict):
            put_record(name, record, text)
        elif not is_spooled(name, text):
            reply['nbos_record'] = text


def is_spooled(name: str, text: str) -> bool:
    """Writes a record. If that fails, as on a full disk, the caller sends it in its answer."""
    try:
        write_whole(record_path(name), text.encode())
    except OSError:
        return False
    return True


def record_path(name: str) -> str:
    return os.path.join(HELPER.directory, 'spool', name + '.json')


def save_beside_cell() -> None:
    """Before a process is parked during a cell without GPUs, captures what only its GPUs have.

    The result goes into the cell's own record, so that no half of a cell is ever committed.
    """
    with HELPER.lock:
        if BACKLOG.need() == 'nothing':
            return
        names = names_of(REGISTRY, BACKLOG.reached | BACKLOG.unchecked)
        try:
            HELPER.unsent = with_unsent(capture_delta(names, BACKLOG.for_collect(True)))
        except PutOff:
            raise
        except Exception:
            forget_captured()
            raise
        HELPER.verified, HELPER.foreign = False, True
        if HELPER.cell is not None:
            BACKLOG.reached |= units_reached(REGISTRY, names_in(BACKLOG.code))


def copy_off_cards() -> None:
    """Copies all unsaved values to host memory, so that `collect` can write them while parked."""
    CARDS.synchronize()
    if CARDS.error or CARDS.is_parked:
        return
    with HELPER.lock, no_interrupts(), contexts_aside():
        copies = BACKLOG.for_copy()
        try:
            capture_delta(ALL_NAMES, copies)
        except PutOff:
            BACKLOG.copied(copies)
        except Exception:
            forget_captured()
            raise


def delta_inside_cell(reached):
    CARDS.look(may_have_tried=False)
    CARDS.synchronize()
    if CARDS.error:
        raise PutOff('CUDA error: ' + CARDS.error)
    wanted = None if CARDS.lease else BACKLOG.reached
    return with_unsent(capture_delta(reached, BACKLOG.for_units(wanted), goes_on=True))


def delta_after_cell(reached):
    """Changes nothing after a fatal CUDA error, or when saving is put off."""
    copies = None
    if not CARDS.error:
        try:
            copies, limit = BACKLOG.for_cell(REGISTRY, HELPER.cell)
            if reached is not ALL_NAMES:
                reached |= names_of(REGISTRY, BACKLOG.reached & BACKLOG.unchecked)
            return with_unsent(capture_delta(reached, copies, limit=limit))
        except PutOff:
            BACKLOG.put_off(HELPER.cell.get('count', 0), copies)
            note_problems()
    # A new process has made no capture yet, but knows the size of what it has loaded.
    HELPER.state_bytes = HELPER.state_bytes or REGISTRY.index.nbytes
    pinned = pin_fields([] if CARDS.error else BACKLOG.lag() + HELPER.pins)
    gone = {'isGone': True} if CARDS.error else {}
    units = unit_if_changed(with_pins=not CARDS.error)
    return {'units': units, 'dropped': [], **pinned, 'stateBytes': HELPER.state_bytes,
            'unreplicated': [{**each, **gone} for each in HELPER.unreplicated]}


def cuda_facts() -> dict:
    """The `CudaFacts` of live/agent/kernel/kernel-gpu-operations.ts."""
    # Looking at the children costs time, so a kernel without CUDA leaves that to `measure`.
    obstacle = CARDS.error or (why_not_park() if CARDS.has_started else Parking.refusal)
    return {'state': CARDS.state(), 'usedMb': CARDS.used_bytes >> 20, 'unsaved': BACKLOG.need(),
            'canPark': not obstacle, 'cacheMb': cached_bytes() >> 20,
            'callbacksNeedGpu': Unleased.callbacks_need_gpu and not CARDS.has_started}


def make_record(take_delta):
    started = time.perf_counter()
    record = {'v': RECORD_FORMAT, 'delta': None}
    try:
        record['delta'] = take_delta()
        record.update(SHORTAGE.take_request())
    except PutOff as error:
        record['error'] = str(error) or 'the values on the GPU cannot be read'
    except Exception as error:
        record['error'] = '%s: %s' % (type(error).__name__, error)
        record.update(room_fields(error))
        forget_captured()
    if CARDS.state() != 'off' or Unleased.callbacks_need_gpu:
        record['gpu'] = cuda_facts()
    record.update(recheck_fields(), **leftover_fields())
    if untested_libraries():
        record['hasUntested'] = True
    record['captureMs'] = (time.perf_counter() - started) * 1000
    return record


def recheck_fields() -> dict[str, list[str]]:
    rechecks = REGISTRY.rechecks | failed_units(REGISTRY)
    return {'rechecks': sorted(rechecks)} if rechecks else {}


def put_record(name, record, text):
    """Raises OSError when there is no room; what the record says goes into the next one."""
    try:
        write_whole(record_path(name), text.encode())
    except OSError:
        if HELPER.unsent is None:
            HELPER.unsent = record['delta']
        raise


def with_unsent(delta):
    """Merges an earlier delta, whose record could not be written, into this one."""
    unsent, HELPER.unsent = HELPER.unsent, None
    if unsent is not None:
        newer = {unit['id'] for unit in delta['units']} | set(delta['dropped'])
        delta['units'] = [u for u in unsent['units'] if u['id'] not in newer] + delta['units']
        alive = {unit['id'] for unit in delta['units']}
        dropped = dict.fromkeys(unsent['dropped'] + delta['dropped'])
        delta['dropped'] = [unit for unit in dropped if unit not in alive]
    HELPER.dropped = delta['dropped']
    return delta


def forget_captured():
    """A capture broke off: what it took is not known, so the next one sends all there is."""
    HELPER.dropped = list(dict.fromkeys([*HELPER.dropped, *REGISTRY.forget()]))
    AMBIENT.values.clear()
    HistoryRecord.length = 1
    forget_set_up()
    HELPER.unsent = {'units': [], 'dropped': HELPER.dropped}
    BACKLOG.has_failed = True
    HELPER.verified, HELPER.foreign = False, True


def collect_record(is_flush: bool = False, limit: Limit | None = None) -> dict | None:
    """The name or the text of a record of what changed while nothing ran, None for nothing.

    Free when the last record looked at everything and nothing has run since; in a pause, which has
    a `limit`, also after plain cells. Only in a pause or with `is_flush` does it look at units on
    cards that no cell has named. Only with `is_flush` does it look at large state on cards that
    lags. If `limit` ends the capture, there is no record.
    """
    Background.look(REGISTRY.idle_workers)
    CARDS.look(may_have_tried=HELPER.foreign)
    has_drifted = False
    with noting('changes to modules and packages could not be looked for'):
        has_drifted = Drift.look()
    HELPER.verified &= not (has_drifted or SHORTAGE.has_eased())
    if PLAIN.have_run and HELPER.verified:
        may_skip = limit is not None and not (is_flush or TRACKER.has_shared_memory)
        HELPER.verified = may_skip and PLAIN.keep_check()
    is_known = HELPER.verified and not HELPER.foreign and HELPER.unsent is None
    is_pause, unchecked = limit is not None, set(BACKLOG.unchecked)
    is_behind = bool(BACKLOG.cells or is_flush and unchecked or is_pause and BACKLOG.can_check())
    if is_known and not is_behind:
        return None
    if is_behind or HELPER.foreign:
        CARDS.synchronize()
    if CARDS.error:
        return None
    told = BACKLOG.lag() + HELPER.pins, HELPER.unreplicated
    with HELPER.lock, no_interrupts(), contexts_aside():
        started = time.perf_counter()
        copies, has_lagged = None, bool(BACKLOG.cells)
        try:
            copies = BACKLOG.for_collect(is_flush, is_pause)
            delta = with_unsent(capture_delta(ALL_NAMES, copies, limit=limit))
            if has_lagged:
                BACKLOG.late_seconds = time.perf_counter() - started
        except PutOff:
            if limit is not None and copies is not None and not copies.is_put_off:
                limit.has_ended_capture = True
                return None
            HELPER.verified = False
            BACKLOG.cards_failed(copies)
            if is_flush:
                cause = f' ({copies.error})' if copies is not None and copies.error else ''
                raise RuntimeError(f'the values on the GPU cannot be read now{cause}') from None
            return None
        except Exception:
            forget_captured()
            raise
        holds_the_same = (HELPER.pins, delta['unreplicated']) == told and (
            unchecked == BACKLOG.unchecked)
        request = SHORTAGE.take_request()
        if holds_the_same and not (delta['units'] or delta['dropped'] or request):
            return None
        name = 'collect-%x' % time.time_ns()
        took = (time.perf_counter() - started) * 1000
        record = {'v': RECORD_FORMAT, 'delta': delta, 'captureMs': took, **request,
                  **leftover_fields()}
        if has_lagged or has_drifted:
            record.update(recheck_fields())
        text = json.dumps(record)
        return {'record': name} if is_spooled(name, text) else {'recordText': text}


def forget_users_names():
    """Deletes all variables. A reset alone would leave those that were never recorded."""
    user_ns = HELPER.shell.user_ns
    for name, value in list(user_ns.items()):
        if name.strip('_') and REGISTRY.carries(name, value):
            del user_ns[name]


def apply_update(update):
    """A StateUpdate of agent/kernel/runtime.ts; gives an ApplyResult."""
    if is_only_for_cards(update):
        return apply_waiting(update)
    LOADED_PACKAGES.look()
    if LOADED_PACKAGES.outdated:
        return {'failed': [], 'outdated': sorted(LOADED_PACKAGES.outdated)}
    units = [unit for unit in update['units'] if unit['kind'] == AMBIENT_KIND]
    undoes_classes = update.get('keepsExcluded') and any(
        kind == 'c' and unit in update['dropped'] for (kind, _), unit in REGISTRY.unit_of.items())
    # Libraries look for `get_ipython` when they are imported, as in a cell.
    with HELPER.lock, no_interrupts(), no_output(), HELPER.shell.builtin_trap, \
            contexts_aside(), refusing_imports(update.get('hungImports', ())), \
            IMPORT_GUARD.importing_unasked():
        if update['reset']:
            Problems.unrestored.clear()
            reset_ambient()
            forget_set_up()
            forget_users_names()
        IMPORT_FOLDERS.replaced = []
        known_stale = IMPORT_GUARD.refused.keys() & sys.modules.keys()
        imported = set(Sources.here)
        failed = apply_ambient(units, early=True)
        # An undo leaves modules as they are, rather than end the process.
        if IMPORT_FOLDERS.replaced and not update.get('keepsExcluded'):
            return {'failed': [], 'outdated': IMPORT_FOLDERS.replaced}
        import_waiting()
        repeat_set_up(units)
        update_modules()
        # An imported module whose reload was refused has different code than in the executor.
        stale = sorted(IMPORT_GUARD.refused.keys() & sys.modules.keys() - known_stale)
        # A module is stale too if its code matches neither the saved state nor its file.
        unlike = set() if update.get('keepsExcluded') else Sources.unlike_saved()
        stale += sorted(imported.intersection(unlike, Sources.edited_on_disk() if unlike else ()))
        if stale and not update.get('keepsExcluded'):
            return {'failed': [], 'outdated': stale}
        result = apply_state(HELPER.shell.user_ns, update, REGISTRY, TRACKER.read_blob)
        attach_loaded()
        result = apply_failed(update, result)
        attach_loaded()
        LastOutputs.give(AMBIENT.values.get('last-outputs') or {})
        failed += result['failed']
        for name in () if update.get('keepsExcluded') else HELPER.excluded:
            # What this process has of it is older than what the executor had.
            HELPER.shell.user_ns.pop(name, None)
        if undoes_classes:
            # A class is part of a reference cycle, and stays in `__subclasses__()` until collected.
            gc.collect()
        failed += apply_ambient(units, early=False)
        follow_edits()
        HELPER.has_loaded = True
        after_loading(update)
        watch_preloaded()
        failed += apply_history(units, update['count'], update['reset'])
    put_streams()
    LOADED_PACKAGES.look()
    return {'failed': failed, 'recovered': result['recovered'], 'waiting': result['waiting'],
            'outdated': sorted(LOADED_PACKAGES.outdated), 'hasEditedModules': bool(unlike)}


def attach_loaded() -> None:
    while REGISTRY.to_attach:
        name, value = REGISTRY.to_attach.popitem()
        REGISTRY.loaded_places[name] = value
        attach(name, value)
    while REGISTRY.to_merge:
        name, entries = REGISTRY.to_merge.pop(0)
        attach(name, with_entries(PLACES[name].take(), entries))
        # The next capture must drop the remainder, whose entries the place now has.
        HELPER.verified, HELPER.foreign = False, True


def is_only_for_cards(update: dict) -> bool:
    records = [REGISTRY.units.get(unit['id']) for unit in update['units']]
    is_alone = update.get('devices') and not (update['reset'] or update['dropped'])
    return bool(is_alone and records) and all(each and each.is_waiting for each in records)


def apply_waiting(update: dict) -> dict:
    """Cells without a GPU may have run in this process, so nothing else of it is renewed."""
    with HELPER.lock, no_interrupts(), no_output(), HELPER.shell.builtin_trap, \
            contexts_aside(), refusing_imports(update.get('hungImports', ())), \
            IMPORT_GUARD.importing_unasked():
        import_waiting()
        aliases = LastOutputs.take()
        shrink_unloaded(HELPER.shell.user_ns, REGISTRY)
        update = {**update, 'units': list(map(without_assigned, update['units'])), 'onlyAdds': True}
        result = apply_state(HELPER.shell.user_ns, update, REGISTRY, TRACKER.read_blob)
        attach_loaded()
        LastOutputs.give(aliases)
    put_streams()
    return result


def without_assigned(unit: dict) -> dict:
    """The agent's unit still has the names that unsaved cells have assigned or deleted."""
    record = REGISTRY.units[unit['id']]
    has_shrunk = record.version == unit['version'] and record.unloaded.has_shrunk
    return remaining_unit(record) if has_shrunk else unit


def remaining_unit(record: UnitRecord) -> dict:
    """The unit to load. If it has lost names, it is saved again even if no cell uses it."""
    if record.cards and record.unloaded.has_shrunk:
        BACKLOG.reached.add(record.id)
    HELPER.verified, HELPER.foreign = False, True
    return unit_to_retry(record)


def apply_failed(update, result):
    """Loads failed units again, since they may have needed a patch or an import hook."""
    failed = {each['unit'] for each in result['failed']}
    if not failed:
        return result
    units = [unit for unit in update['units'] if unit['id'] in failed]
    again = {'reset': False, 'units': units, 'dropped': [], 'devices': update.get('devices'),
             'salvages': True}
    later = apply_state(HELPER.shell.user_ns, again, REGISTRY, TRACKER.read_blob)
    return {'failed': later['failed'], 'recovered': result['recovered'] + later['recovered'],
            'waiting': result['waiting'] + later['waiting']}
