"""The delta: changed units with their blobs, dropped units, what could not be carried."""

import contextlib
import copy
import gc
import hashlib
import os
import sys
import types
from typing import Any

from .. import wire
from ..budget import BUDGET, PutOff
from ..gpu.copies import Copies, calls_cuda, watching_cards
from ..gpu.saved_storages import SavedStorages
from ..naming import EXPORTS
from ..pickling.made_again import leave_in_library
from ..pickling.native_copies import guarding_memory
from ..pickling.addresses import HOLDS_ID, has_address
from ..pickling.opaque import noting_opaque
from ..pickling.own_dicts import find_shared
from ..buffers.blobs import NoRoom, Unrecorded
from ..buffers.hashing import hex_of
from ..buffers.packs import Pack
from ..pickling.pickler import UNIT_SECONDS, SlowCodeWatch, dump_roots
from ..pickling.reducers import GENERAL_HANDLERS, HANDLERS, classify
from ..pickling.whole import RandomStates
from ..room import NO_DISK, SHORTAGE
from .disk_plan import units_without_room
from .registry import Registry, UnitRecord, cell_numbers, unreplicated_names
from ..pickling.shell_parts import parts_of_shell, reduce_shell_part
from .units import (
    OUT_BYTES, PatchedDump, Question, dump_all, finish_dump, is_as_known, is_output, join,
    question_of, smallest_first, values_of,
)
from .witness import Witness, find_witness

# A kernel's log names every buffer in about 170 bytes, and agents read that list whole.
MOST_PIECES = 60_000
# A pickle of this size gets a witness with its first save, so that the next check needs no copy.
WITNESSED_AT_ONCE_BYTES = 16 << 20


class Pass:
    """One capture: what its picklers share. Gone afterwards, with every reference it holds."""

    def __init__(self, user_ns, registry, unit_seconds=UNIT_SECONDS):
        self.user_ns = user_ns
        self.registry = registry
        self.unit_seconds = unit_seconds
        self.shell_parts = parts_of_shell()
        # type -> handler(pickler, obj), None for pickle's own way
        self.classify = classify
        self.general_handlers = GENERAL_HANDLERS
        self.handlers = dict(HANDLERS)
        self.handlers.update((type(part), reduce_shell_part)
                             for part, _ in self.shell_parts.values())
        # ids of objects that names may share without being one unit for it
        self.frozen = set()
        # ids of arrays that are pickled without the memory they are a view of
        self.cut = set()
        # id of an object that is a library's own -> its module and name
        self.library_objects = {}
        # ids of objects whose attributes another variable is bound to
        self.shared = set()
        # place of a torch storage -> its StorageMemory; the same and NumPy arrays by address
        self.storages = {}
        self.storage_at = {}
        self.array_at = {}
        # (address, bytes) -> hash, so that nothing is hashed twice
        self.prints = {}
        # every dump: their temporary objects live to the end, so that ids stay unique
        self.dumps = []
        # class id -> its declaration
        self.declared = {}
        # unit id -> Dump, of units that changed
        self.dump_of = {}
        # unit id -> the dumps that were joined into it
        self.parts_of = {}
        # (record, dump) of the units that get a witness, if the budget lasts
        self.unwitnessed = []
        self.tracker = None
        self.copies = Copies()
        self.aliases = ()
        self.names = {}
        # name of a cell's code -> its number in `In [n]`
        self.cell_numbers = cell_numbers()
        # whether pickling is on its last attempt, with a deep stack
        self.deep = False
        # Of whole.py: the object one of whose attributes is pickled on trial; id of an attribute ->
        # (it, whether it can travel, why not); class -> the attributes that `__setstate__` names.
        self.probed_owner = None
        self.probed = {}
        self.rebuilt = {}
        # class -> how many more of its objects are watched for side effects
        self.watches_left = {}
        self.random_states = RandomStates()
        # ids of tensors that their modules compute again before each use
        self.recomputed = set()

    def handler_of(self, cls):
        """How objects of a type are taken apart, None for pickle's own way."""
        if cls not in self.handlers:
            handler = guarding_memory(cls, noting_opaque(cls, classify(cls)))
            self.handlers[cls] = watching_cards(cls, handler)
        return self.handlers[cls]

    def __enter__(self):
        sys.modules[wire.MODULE_NAME] = wire
        # Memos are many small tuples, which would set the collector off again and again.
        self.collects = gc.isenabled()
        gc.disable()
        self.watch = SlowCodeWatch(self.unit_seconds)
        self.watch.start()
        return self

    def __exit__(self, *raised):
        self.watch.stop()
        if self.tracker is not None:
            self.tracker.finish()
        self.random_states.restore()
        sys.modules.pop(wire.MODULE_NAME, None)
        # Picklers refer to this, so without breaking the ring they would live until a collection.
        for held in (self.dumps, self.dump_of, self.storages, self.storage_at, self.array_at,
                     self.probed, self.parts_of, self.unwitnessed):
            held.clear()
        self.names = {}
        if self.collects:
            gc.enable()


def capture(user_ns, reached, registry, tracker, limits):
    """See registry.py."""
    excluded = limits.get('excluded', registry.excluded)
    if not isinstance(excluded, dict):
        excluded = dict.fromkeys(excluded, 'left out by nbos.exclude')
    registry.excluded = excluded
    registry.hold_until_next_cell()
    collected = registry.forget_dead_classes()
    registry.clock += 1
    registry.rechecks = set()
    removed = [path for path in wire.NAMED_FILES if not os.path.exists(path)]
    if removed:
        wire.NAMED_FILES.difference_update(removed)
    if removed or registry.owes_all:
        reached = None
    registry.owes_all |= bool(removed or collected)
    with BUDGET, Pass(user_ns, registry, limits.get('unitSeconds', UNIT_SECONDS)) as run:
        run.tracker = tracker
        run.copies, run.aliases = limits.get('copies', run.copies), limits.get('aliases', ())
        shrink_unloaded(user_ns, registry)
        question = question_of(run, reached)
        question.add_users_of(collected)
        run.names = question.names
        find_shared(run)
        # Other variables may hold these objects too, and may be pickled first or alone.
        for name, value in run.names.items():
            if id(value) in EXPORTS:
                leave_in_library(run, name, value)
        # Start the budget only now: finding the names cannot be postponed, and is slow after a
        # large import.
        BUDGET.begin(limits.get('limit'))
        dumps = dump_all(question)
        if run.copies.is_put_off:
            raise PutOff
        # What was counted already is not counted again when units are joined.
        run.copies.bytes_left = sys.maxsize
        with registry.undone_if_put_off(), Unrecorded.capturing():
            changed, dropped = record_units(run, question, dumps, limits)
        registry.owes_all = False
        registry.bound.update((name, id(question.names[name])) for name in question.rebound)
        for name in question.deleted:
            del registry.bound[name]
            registry.opaque.pop(name, None)
            registry.causes.pop(name, None)
            registry.gpu_ranges.pop(name, None)
            registry.remarks.pop(('n', name), None)
        for unit_id in question.patches:
            question.units[unit_id].witness.has_news = False
        # A witness only saves time later, so the capture is complete without it.
        with contextlib.suppress(PutOff):
            for record, dump in run.unwitnessed:
                record.witness = None
                record.witness = witness_of(run, record, dump)
        if changed or dropped:
            registry.forget_old_blobs()
        if run.copies.staged:
            SavedStorages.remember(hashes_of_gpu_storages(run), registry.blobs)
        registry.hold_until_next_cell()
    return {
        'units': changed,
        'dropped': dropped,
        'unreplicated': unreplicated_names(registry),
        'pinned': [],
        'stateBytes': registry.index.nbytes,
    }


def hashes_of_gpu_storages(run: Pass) -> dict[tuple, str]:
    digests = {key: run.prints.get((storage.data_ptr(), storage.nbytes()), '')
               for key, (storage, _) in run.copies.staged.items()}
    return {key: each if isinstance(each, str) else each.value for key, each in digests.items()}


def record_units(run: Pass, question: Question, dumps: list, limits: dict) -> tuple[list, list]:
    """Updates the registry and writes the blobs. Returns the changed units and the dropped ids."""
    registry = run.registry
    units, taken = [], set(question.unchanged)
    for group in join(run, dumps):
        record, changed = settle(run, question, group, taken)
        taken.add(record.id)
        if changed:
            units.append(record)
    units += [take_patch(run, *each) for each in question.patches.items()]
    dropped = [
        unit_id for unit_id in question.units
        if unit_id not in taken and remove_unit(registry, unit_id)
    ]
    dropped += [record.id for record in registry.unloaded()
                if not (record.roots or record.has_names) and remove_unit(registry, record.id)]
    dropped += drop_unreachable_classes(registry)
    in_table = {record.id for record in units if record.travels}
    current = [record for record in units if registry.units.get(record.id) is record]
    keep_limits(registry, current, limits)
    changed = write_units(run, [record for record in current if record.travels]) + remainders(run)
    dropped += [record.id for record in current if not record.travels and record.id in in_table]
    for record in units:
        record.hashes = list(map(hex_of, record.hashes))
    return changed, dropped


def write_units(run: Pass, records: list[UnitRecord]) -> list[dict]:
    """Writes the units that the disk has room for, and holds the others back."""
    registry = run.registry
    for record in units_without_room(run, records):
        hold_back(registry, record, NO_DISK)
    records = [record for record in records if record.travels]
    if Unrecorded.paths:
        # Delete stale spool files first, so that repeatedly postponed saves do not fill the disk.
        Unrecorded.keep_only({hex_of(each) for record in records
                              for each in (record.digest, *record.hashes)})
    written: list[dict] = []
    for record in records:
        try:
            written.append(unit_of(run, record))
        except NoRoom as error:
            if not record.has_names:
                raise
            SHORTAGE.of_quota(error.nbytes)
            hold_back(registry, record, NO_DISK)
            discard_blobs_except(registry, written)
    return written


def discard_blobs_except(registry: Registry, units: list[dict]) -> None:
    """Deletes the new files that none of `units` needs."""
    needed = {blob['hash'] for unit in units for blob in (unit['skeleton'], *unit['buffers'])}
    useless = set(map(os.path.basename, Unrecorded.paths)) - needed
    registry.blobs = {key: blob for key, blob in registry.blobs.items()
                      if blob['hash'] not in useless}
    Unrecorded.keep_only(needed)


def shrink_unloaded(user_ns: dict, registry: Registry) -> None:
    """Takes the names that were assigned or deleted out of the units that are not loaded."""
    for record in registry.unloaded():
        record.unloaded.give_up_assigned(user_ns)
        for root in record.roots if record.unloaded.has_shrunk else ():
            if root[0] == 'n' and root[1] not in record.unloaded.placeholders:
                registry.bound.pop(root[1], None)
                if registry.unit_of.get(root) == record.id:
                    del registry.unit_of[root]
        record.roots = tuple(root for root in record.roots
                             if registry.unit_of.get(root) == record.id)
        record.has_names = bool(record.unloaded.names())
        record.reasons = {name: reason for name, reason in record.reasons.items()
                          if name in record.unloaded.names()}


def remainders(run: Pass) -> list[dict]:
    """Writes the remainders of units that have shrunk. Call last: PutOff does not undo this."""
    clock = run.registry.clock
    shrunk = [record for record in run.registry.unloaded() if record.unloaded.has_shrunk]
    units = [record.unloaded.remainder(clock, run.tracker.write_blob) for record in shrunk]
    for record in shrunk:
        record.version, record.unloaded.has_shrunk, record.unloaded.is_resaved = clock, False, True
    return units


def settle(run, question, group, taken):
    """One unit from dumps that belong together: (its record, whether it is new or changed)."""
    registry = run.registry
    roots = tuple(sorted(root for dump in group for root in dump.roots))
    owners = [registry.unit_of[root] for root in roots if root in registry.unit_of]
    owners = [unit_id for unit_id in owners if unit_id not in taken]
    # Most roots, then the older: what splits or merges keeps the id of its larger part.
    unit_id = max(dict.fromkeys(owners), key=owners.count, default=None)
    known = registry.units.get(unit_id)
    if len(group) == 1:
        dump = group[0]
    else:
        careful = any(dump.careful for dump in group)
        dump = dump_roots(run, roots, [question.item(root) for root in roots], careful)
        reasons = {name: reason for part in group for name, reason in part.reasons.items()}
        finish_dump(run, dump, reasons)
    if known is not None and known.travels and is_as_known(dump, known):
        known.is_restless = False
        if dump.findings.converts:
            registry.rechecks.add(known.id)
        if known.witness is None or (type(known.witness) is Witness and known.witness.is_outdated):
            run.unwitnessed.append((known, dump))
        return known, False
    record = UnitRecord(unit_id or 'u' + os.urandom(6).hex(), registry.clock, roots)
    record.travels = known is not None and known.travels
    record.values, run.parts_of[record.id] = values_kept(question, group), group
    record.digest = dump.digest
    record.hashes = dump.hashes
    record.classes = frozenset(dump.findings.classes)
    record.globals = frozenset(dump.findings.globals)
    record.careful = dump.careful
    record.has_refused = dump.findings.has_refused
    record.reasons, record.files = dump.reasons, dump.findings.files
    record.cards, record.calls_cuda = dump.findings.cards, calls_cuda(dump.body)
    record.nbytes = len(dump.skeleton) + sum(view.nbytes for view in dump.views)
    replace_unit(registry, record)
    run.dump_of[record.id] = dump
    if known is not None:
        record.is_restless = known.is_restless or known.witness is not None
        if not record.is_restless:
            run.unwitnessed.append((record, dump))
    elif len(dump.skeleton) >= WITNESSED_AT_ONCE_BYTES:
        run.unwitnessed.append((record, dump))
    return record, True


def values_kept(question: Question, group: list) -> dict[str, str]:
    """Reuses the value hashes of unchanged units. Only those are dumped with several roots."""
    unit_of = question.run.registry.unit_of
    wholes = [question.units[unit_of[part.roots[0]]] for part in group if len(part.roots) > 1]
    return {name: value for known in wholes for name, value in known.values.items()}


def value_hash(part: Any) -> str:
    text = part.digest + ''.join(map(hex_of, part.hashes))
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def take_patch(run, unit_id, patch):
    """The record of a unit that changed a little."""
    record = copy.copy(run.registry.units[unit_id])
    dump = run.dump_of[unit_id] = PatchedDump(record.pickled, patch)
    if has_address(dump.skeleton):
        run.registry.remarks.setdefault(record.roots[0], [HOLDS_ID])
    record.version, record.values = run.registry.clock, {}
    record.digest, record.hashes = dump.digest, dump.hashes
    record.nbytes = record.pickled['bytes'] + len(dump.skeleton)
    replace_unit(run.registry, record)
    run.registry.blobs[record.pickled['hash']] = record.pickled
    return record


def witness_of(run, record, dump):
    """For a unit that is large or was pickled more than once, so that it is not pickled again."""
    is_plain = not (dump.careful or record.hashes or record.reasons or record.cards or record.files)
    if not is_plain or any(kind == 'c' for kind, _ in record.roots):
        return False
    return find_witness(run, values_of(run.names, record), record.nbytes, dump.memo) or False


def replace_unit(registry, record):
    old = registry.units.get(record.id)
    for root in old.roots if old is not None else ():
        if registry.unit_of.get(root) == record.id:
            del registry.unit_of[root]
    for root in record.roots:
        registry.unit_of[root] = record.id
    registry.units[record.id] = record
    registry.index.update(record)


def remove_unit(registry, unit_id):
    """Whether the kernel's table has the unit."""
    record = registry.units.pop(unit_id)
    registry.index.remove(unit_id)
    for root in record.roots:
        if registry.unit_of.get(root) == unit_id:
            del registry.unit_of[root]
    return record.travels


def drop_unreachable_classes(registry):
    """Units of classes that no name leads to any more; their ids."""
    only_classes = {record.id for record in registry.index.notable.values() if not record.has_names}
    if not only_classes:
        return []
    waiting = [record for key, record in registry.units.items() if key not in only_classes]
    while waiting:
        for class_id in waiting.pop().classes:
            unit_id = registry.unit_of.get(('c', class_id))
            if unit_id in only_classes:
                only_classes.discard(unit_id)
                waiting.append(registry.units[unit_id])
    return [unit_id for unit_id in sorted(only_classes) if remove_unit(registry, unit_id)]


def keep_limits(registry, units, limits):
    """Keeps units that are over a limit from travelling, names listed."""
    quota, out_bytes = limits.get('quotaBytes') or 0, limits.get('outBytes', OUT_BYTES)
    for record in units:
        record.travels = True
        registry.index.update(record)
    for record in sorted(units, key=lambda each: -each.nbytes):
        names = [key for kind, key in record.roots if kind == 'n']
        if record.nbytes > out_bytes and names and all(is_output(name) for name in names):
            hold_back(registry, record, f'an output of more than {out_bytes} bytes')
        elif quota and registry.index.nbytes > quota:
            reason = f'the state of this kernel is over its quota of {quota} bytes'
            hold_back(registry, record, reason)
    keep_pieces(registry, units, limits.get('pieces', MOST_PIECES))


def keep_pieces(registry, units, most):
    """Leaves the changed units with the most buffers behind, until the state has few enough."""
    reason = 'this kernel has too many separate arrays and variables: join them into larger ones'
    for record in sorted(units, key=lambda each: -len(each.hashes)):
        if registry.index.pieces > most and record.travels and record.has_names:
            hold_back(registry, record, reason)


def hold_back(registry: Registry, record: UnitRecord, reason: str) -> None:
    record.travels = False
    record.witness = None
    record.reasons = {key: reason for kind, key in record.roots if kind == 'n'}
    registry.causes.update(dict.fromkeys(record.reasons, {'unsaved'}))
    registry.index.update(record)


def unit_of(run, record):
    """The unit as it travels, its changed content written."""
    dump, blobs = run.dump_of[record.id], run.registry.blobs
    names = [key for kind, key in record.roots if kind == 'n']
    buffers = [None] * len(dump.views)
    for at in smallest_first(dump):
        content_hash, view = hex_of(dump.hashes[at]), dump.views[at]
        blob = blobs.get(content_hash)
        if blob is None:
            if isinstance(view, Pack):
                # Hashed again: a thread of the user may have written meanwhile.
                blob = run.tracker.write_blob(b''.join(view.views), None)
            else:
                blob = run.tracker.write_blob(view, content_hash)
            if 'inline' not in blob:
                blobs[content_hash] = blob
        buffers[at] = blob
    skeleton = run.tracker.write_blob(dump.skeleton, dump.digest)
    if 'inline' not in skeleton and type(dump) is not PatchedDump:
        record.pickled = skeleton
    # A name that is bound to a class pickles as its id, whatever the class holds.
    if len(names) == len(record.roots):
        record.values.update((part.roots[0][1], value_hash(part))
                             for part in run.parts_of.get(record.id, ()) if len(part.roots) == 1)
    writes = [] if type(dump) is PatchedDump else sorted(dump.findings.writes)
    return {
        **({'writes': writes} if writes else {}),
        'values': [record.values.get(name, '') for name in names],
        'id': record.id,
        'version': record.version,
        'kind': kind_of(run, names),
        'names': names,
        'skeleton': skeleton,
        'buffers': buffers,
    }


def kind_of(run, names):
    """See `Unit` of the log."""
    if not names:
        return 'definition'
    is_import = all(
        issubclass(type(run.names.get(name)), types.ModuleType) for name in names
    )
    return 'modules' if is_import else 'names'
