"""Taking units that another process captured."""

import contextlib
import io
import linecache
import pickle
import sys
from typing import Any

from .. import wire
from ..problems import ImportRefused, Problems, loading_of, restoring
from .capture import remove_unit, replace_unit
from ..class_making import BY_NAME_ONLY, make_class, set_attribute
from ..gpu.cards import CARDS
from ..gpu.copies import calls_cuda
from ..gpu.imports import GPU_IMPORTS
from ..pickling.classes import can_become
from ..buffers.blobs import BlobRefused
from ..buffers.packs import unpack
from .patches import apply_patch
from .registry import UnitRecord, cell_numbers
from ..pickling.moved_names import MovedNamesUnpickler
from ..pickling.set_order import fill_in_order
from .salvage import Salvager
from .unloaded import (
    NOT_LOADED, Part, Unloaded, flattened, kept_blob, unwrapped, value_of, with_entries,
)
from .units import LAST_ERROR, LAST_OUTPUTS, PACKED_FORMAT, PATCHED_FORMAT, SKELETON_FORMAT
from ..wire import Placeholder
from ..wire.cards import WAITS_FOR_GPU, NeedsCards, Uploads
from ..wire.files import SAVED_FILES
from ..load_guard import guarding_load
from ..sandbox import Attempt, Sandbox

# Of a name whose value was lost with what led to it.
LOST = Placeholder('value', 'it could not be pickled')
STILL_SAVED = 'It is still saved, and returns by itself once the cause is gone.'
AFTER_IMPORT = 'It is still saved, and returns when you import %s.'
AFTER_SLEEP = 'It is still saved: remove the cause and run `nbos sleep` to load it again.'
MESSAGE_CHARS = 500
NO_ROOM = (
    'the GPU has no room for %s. The values are still saved, and each cell with a GPU tries to '
    'load them again. `nbos status` shows who holds the memory. If it is this notebook, delete '
    'other variables.'
)


class ClassMissing(LookupError):
    """A class is neither here nor part of the update. The argument is its id."""

    def __str__(self) -> str:
        return 'a class that this value needs has not been loaded'


class LoadActs(Exception):
    """In a sandbox, the code that loads a value has tried to write or to connect."""


class NeedsWrites(Exception):
    """A library needs write access to load a value, so the load may succeed outside the sandbox."""


class Load:
    """One apply: what the functions that rebuild objects need to know."""

    def __init__(self, user_ns, registry, uploads):
        self.user_ns = user_ns
        self.registry = registry
        self.uploads = uploads
        # class id -> its unit on the way in, and its declaration as pickle
        self.bringing = {}
        self.settled = set()
        # classes live here until something else refers to them
        self.held = []

    def class_of(self, class_id):
        """The class of an id: the one that is there, changed if need be, or a new one."""
        known = self.registry.class_of(class_id)
        unit, declared = self.bringing.get(class_id, (None, None))
        if unit is None or class_id in self.settled:
            if known is None and class_id in self.registry.waiting_classes:
                raise NeedsCards(self.registry.waiting_classes[class_id])
            if known is None or unit is None and self.is_unloaded(class_id):
                raise ClassMissing(class_id)
            return self.unless_failed(known, unit)
        self.settled.add(class_id)
        try:
            declared = load_pickle(declared, ())
        except Exception:
            self.settled.discard(class_id)
            raise
        if known is None or not can_become(known, declared):
            known = make_class(declared)
            self.registry.learn_class(class_id, known)
        elif known.__bases__ != declared['bases']:
            known.__bases__ = declared['bases']
        set_attribute(known, '__name__', declared['name'])
        set_attribute(known, '__qualname__', declared['qualname'])
        self.held.append(known)
        # With its methods, before an instance of it is made.
        unit.try_to_load()
        return self.unless_failed(known, unit)

    def is_unloaded(self, class_id: str) -> bool:
        record = self.registry.units.get(self.registry.unit_of.get(('c', class_id)))
        return bool(record and record.unloaded and not record.is_waiting)

    def unless_failed(self, cls: type, unit: 'LoadedUnit | None') -> type:
        """Objects must not load with a class that lacks its methods."""
        if unit is not None and unit.error is not None and not unit.busy:
            raise unit.error
        return cls


class StateUnpickler(MovedNamesUnpickler):
    def find_class(self, module, name):
        if module == wire.MODULE_NAME:
            return getattr(wire, name)
        if module in BY_NAME_ONLY and name in wire.LOADING.user_ns:
            # Otherwise the placeholder of a failed load would pass verification as the value.
            if is_missing(wire.LOADING.registry, name):
                raise LookupError(f'its pickle only refers to the variable {name}')
            return wire.LOADING.user_ns[name]
        # Not what a cell has put in its place, until the values set in modules come.
        return wire.ORIGINALS.get((module, name)) or super().find_class(module, name)


def load_pickle(content, buffers, patch=b''):
    file = io.BytesIO(content)
    unpickler = StateUnpickler(file, buffers=buffers)
    items = unpickler.load()
    if file.tell() < len(content):
        for each in unpickler.load():
            fill_in_order(*each)
    if patch:
        apply_patch(patch, unpickler.memo.copy())
    return items


class LoadedUnit:
    """A unit on its way in."""

    def __init__(self, unit: dict) -> None:
        self.unit = unit
        # The unit's unpickled skeleton. This default remains if the unit cannot be read.
        self.outer: dict[str, Any] = {'classes': []}
        self.is_read = self.busy = False
        self.items = self.error = None
        self.patch = b''
        # After a salvage: (names, entries of places) that are still not loaded.
        self.left: tuple[list, dict] | None = None

    def read(self, read_blob: Any) -> None:
        self.unit, outer = unwrapped(self.unit, read_blob)
        if outer.get('cards', 0) > wire.LOADING.uploads.cards:
            self.outer = outer
            raise NeedsCards(outer['cards'])
        self.buffers = [read_blob(blob) for blob in self.unit['buffers']]
        if outer['v'] == PATCHED_FORMAT:
            self.patch, outer = outer['patch'], pickle.loads(self.buffers.pop(0))
        if outer['v'] == PACKED_FORMAT:
            self.buffers = unpack(self.buffers, outer['layout'])
        elif outer['v'] != SKELETON_FORMAT:
            raise ValueError(f'state of format {outer["v"]}, this helper reads {SKELETON_FORMAT}')
        self.outer, self.is_read = outer, True

    def part(self, places: Any) -> Part:
        """The unit's valid names and entries. For an unread remainder, only names are known."""
        names = [name.removesuffix(NOT_LOADED) for name in self.unit['names']]
        return self.unit.get('part') or Part(
            [name for name in names if name not in places],
            dict.fromkeys(name for name in names if name in places))

    def names_any(self, packages: set[str]) -> bool:
        pickles = [self.outer['body'], *(declared for _, declared in self.outer['classes'])]
        return any(name.encode() in each for name in packages for each in pickles)

    def try_to_load(self):
        """Sets `items`, or `error`; nothing while it is at it already."""
        if self.busy or self.items is not None or not self.is_read:
            return
        self.busy, attempts = True, len(Sandbox.attempts)
        SAVED_FILES.update(self.outer.get('files', ()))
        try:
            for class_id, _ in self.outer['classes']:
                wire.LOADING.class_of(class_id)
            with guarding_load(self.outer), loading_of(self.unit['id']):
                items = load_pickle(self.outer['body'], self.buffers, self.patch)
            self.items, self.error = items, None
        except Exception as error:
            self.error = error
        finally:
            self.busy = False
        if Sandbox.scratch or Sandbox.attempts[attempts:]:
            self.blame(Sandbox.attempts[attempts:])
            del Sandbox.attempts[attempts:]

    def blame(self, refused: list[Attempt]) -> None:
        """Sets `error` according to the operations that the sandbox refused during the load.

        LoadActs means a side effect that waking the kernel must not repeat. NeedsWrites means that
        a library only needed to write its own files.
        """
        acts = [each.what for each in refused if each.is_users]
        has_failed = type(self.error) not in (type(None), ImportRefused, NeedsCards)
        if acts and not self.outer.get('loadWrites'):
            self.items, self.error = None, LoadActs(f'loading it {acts[0]}')
        elif has_failed and (refused or self.outer.get('loadWrites')):
            self.error = NeedsWrites('its library has to write in order to load it')


def apply_state(user_ns, update, registry, read_blob):
    """See registry.py. The names of a unit that fails say so when they are used."""
    if update['reset']:
        remove_names(user_ns, registry, list(registry.bound))
        Problems.forget_loading_of(registry.units)
        registry.clear()
    # Large outputs exist only in this process, and an undo may bring their names in other units.
    arriving = {('n', name) for unit in update['units'] for name in unit['names']}
    for record in list(registry.units.values()):
        if not record.travels and not arriving.isdisjoint(record.roots):
            remove_unit(registry, record.id)
    units = [unit for unit in update['units'] if unit['kind'] != 'ambient']
    Problems.forget_loading_of(
        [*update['dropped'], *(key for unit in units for key in (unit['id'], *unit['names']))])
    for unit_id in update['dropped']:
        if unit_id in registry.units:
            remove_unit(registry, unit_id)
    uploads = Uploads(len(update.get('devices') or ()), update.get('onHost', False))
    before, wire.LOADING = wire.LOADING, Load(user_ns, registry, uploads)
    result, loaded = {'failed': [], 'recovered': [], 'waiting': []}, []
    try:
        loaded += [bring(unit, read_blob) for unit in units]
        again = with_classes_arriving(registry, {unit['id'] for unit in units})
        loaded += [bring(unit, read_blob) for unit in again]
        # What fails is tried once more, after the others.
        for each in loaded + loaded:
            # Hooks and patches cannot wait, because any cell may depend on them.
            is_attached = any(name in registry.places for name in each.unit['names'])
            with GPU_IMPORTS.refused(not uploads.cards and not is_attached):
                each.try_to_load()
        for each in loaded:
            settle_unit(each, update, read_blob, result)
        result['recovered'] = [each.unit['id'] for each in loaded[len(units):] if not each.error]
    finally:
        wire.LOADING = before
        uploads.moved.clear()
        SAVED_FILES.clear()
        # Their tracebacks hold what was loaded in part, on a card too.
        for each in loaded:
            each.error = each.error and without_frames(each.error)
    if uploads.fell_back:
        CARDS.notes.append('this host has no real GPU, so values that were on one are on the CPU.')
    for unit in update.get('lost') or ():
        lost = LoadedUnit(unit)
        lost.left = lost.part(registry.places).names, {}
        leave_unloaded(user_ns, registry, lost, Unloaded(unit, unit['message']), AFTER_SLEEP)
    registry.hold_classes()
    registry.hold_until_next_cell()
    if any(not record.is_waiting for record in registry.unloaded()):
        # The next version of a failed unit may load, and comes without its unchanged classes.
        registry.held_classes += map(registry.class_of, registry.class_refs)
    registry.forget_old_blobs()
    if not update.get('onlyAdds'):
        saved = {key for each in registry.units.values() for kind, key in each.roots if kind == 'n'}
        saved.update(registry.to_attach)
        remove_names(user_ns, registry, [name for name in registry.bound if name not in saved])
    return result


def without_frames(error: BaseException) -> BaseException:
    error.__cause__ = error.__context__ = None
    if isinstance(error, AttributeError):
        error.obj = None
    return error.with_traceback(None)


def bring(unit: dict, read_blob: Any) -> LoadedUnit:
    """Reads a unit, so that the classes in it are known to the others."""
    each = LoadedUnit(unit)
    try:
        each.read(read_blob)
    except Exception as error:
        each.error = error
    for class_id, declared in each.outer['classes']:
        if each.is_read:
            wire.LOADING.bringing[class_id] = (each, declared)
        elif isinstance(each.error, NeedsCards):
            wire.LOADING.registry.waiting_classes[class_id] = each.error.args[0]
    return each


def with_classes_arriving(registry: Any, arriving: set[str]) -> list[dict]:
    """The units of earlier updates that failed to load without a class that is now available."""
    load = wire.LOADING

    def has_class(error: BaseException) -> bool:
        is_known = type(error) is ClassMissing and registry.class_of(error.args[0]) is not None
        return is_known and not load.is_unloaded(error.args[0])

    return [unit_to_retry(record) for record in registry.unloaded()
            if record.id not in arriving and record.unloaded.error is not None
            and (not record.classes.isdisjoint(load.bringing) or has_class(record.unloaded.error))]


def unit_to_retry(record: Any) -> dict:
    unloaded, unit = record.unloaded, {**record.unloaded.unit, 'version': record.version}
    if not (unloaded.has_shrunk or unloaded.is_resaved):
        return unit
    return {**unit, 'names': unloaded.names(), 'part': unloaded.part()}


def cards_lacking(each: LoadedUnit) -> int:
    """How many GPUs a unit that has failed is waiting for, or 0 if it has failed otherwise."""
    if isinstance(each.error, NeedsCards):
        return each.error.args[0]
    if each.is_read and not wire.LOADING.uploads.cards and each.names_any(GPU_IMPORTS.misled()):
        return 1
    if each.outer.get('cards') and 'out of memory' in str(each.error).lower():
        CARDS.notes.append(NO_ROOM % ', '.join(each.unit['names']))
        return each.outer['cards']
    return 0


def settle_unit(each: LoadedUnit, update: dict, read_blob: Any, result: dict) -> None:
    """Binds the names of a unit, to its values or to placeholders."""
    user_ns, registry, unit = wire.LOADING.user_ns, wire.LOADING.registry, each.unit
    cards = 0 if each.items is not None else cards_lacking(each)
    if each.items is None and not cards and update.get('salvages'):
        salvage(registry, each)
    if each.items is not None:
        take_unit(user_ns, registry, each)
        return
    with contextlib.suppress(BlobRefused):
        blobs = [kept_blob(blob, read_blob) for blob in (unit['skeleton'], *unit['buffers'])]
        unit = {**unit, 'skeleton': blobs[0], 'buffers': blobs[1:]}
    if cards:
        record = leave_unloaded(user_ns, registry, each, Unloaded(unit, WAITS_FOR_GPU), '')
        record.cards, record.is_waiting, record.reasons = cards, True, {}
        # The agent resends the whole unit, so no remainder is needed until the user assigns a name.
        record.unloaded.has_shrunk = False
        registry.waiting_classes.update((key, cards) for key, _ in each.outer['classes'])
        result['waiting'].append(unit['id'])
        return
    error = each.error
    is_refused = isinstance(error, (ImportRefused, LoadActs, NeedsWrites))
    message = (str(error) if is_refused else f'{type(error).__name__}: {error}')[:MESSAGE_CHARS]
    needs_import = isinstance(error, ImportRefused) and error.kind != 'broken'
    advice = AFTER_IMPORT % error.module if needs_import else STILL_SAVED
    record = leave_unloaded(user_ns, registry, each, Unloaded(unit, message, error), advice)
    result['failed'].append(
        {'unit': unit['id'], 'names': record.unloaded.names(), 'message': message})


def salvage(registry: Any, loaded: LoadedUnit) -> None:
    """Restores the intact parts of a failed unit with places, and sets `left` to the others."""
    part = loaded.part(registry.places)
    if not part.entries or loaded.patch or not loaded.is_read or type(loaded.error) is LoadActs:
        return
    find_class = StateUnpickler(io.BytesIO()).find_class
    salvager = Salvager(loaded.outer['body'], loaded.buffers, find_class)
    with restoring(next(iter(part.entries))):
        items = salvager.load()
        values = values_in(items)
        entries = {place: chosen_entries(place, values, part) for place in part.entries}
        left = salvager.unloadable({
            **{name: values.get(name) for name in part.names},
            **{(place, at): each for place in entries for at, each in entries[place].items()},
            None: [each for each in items if type(each) is not list or each[0] == 'c']})
        # A traceback is not worth a note.
        waiting = {place: {at: keys for at, (keys, _) in chosen.items() if (place, at) in left}
                   for place, chosen in entries.items() if place != LAST_ERROR}
        waiting = {place: keys for place, keys in waiting.items() if keys}
        for place, chosen in entries.items():
            intact = [each for at, each in chosen.items() if (place, at) not in left]
            give_entries(registry, loaded, place, intact)
        names = [name for name in part.names if name in left or None in left]
        for name in part.names:
            if name not in names:
                rebind(wire.LOADING.user_ns, registry, name, values.get(name, LOST))
        loaded.left = names, waiting


def values_in(items: list) -> dict[str, Any]:
    return {item[1]: item[2] for item in items if type(item) is list and item[0] == 'n'}


def chosen_entries(place: str, values: dict, part: Part) -> dict[int, tuple]:
    """The entries of a place that `part` selects, by position."""
    value, positions = values.get(place), part.entries[place]
    entries = flattened(place, value) if isinstance(value, dict) else []
    return {at: each for at, each in enumerate(entries) if positions is None or at in positions}


def give_entries(registry: Any, loaded: LoadedUnit, place: str, entries: list) -> None:
    if 'part' in loaded.unit:
        registry.to_merge.append((place, entries))
    else:
        registry.to_attach[place] = with_entries({}, entries)


def is_missing(registry: Any, name: str) -> bool:
    record = registry.units.get(registry.unit_of.get(('n', name)))
    return bool(record and record.unloaded and not record.is_waiting)


def leave_unloaded(user_ns: dict, registry: Any, loaded: LoadedUnit, unloaded: Unloaded,
                   advice: str) -> UnitRecord:
    """The unit stays in the log, and no capture looks at its placeholders."""
    unit, part = loaded.unit, loaded.part(registry.places)
    names, unloaded.entries = loaded.left or (part.names, {
        place: None for place in part.entries if place != LAST_ERROR})
    # The next capture saves this process's version of each place, so this unit must be saved again
    # as a remainder that no longer owns those places.
    unloaded.has_shrunk = bool(part.entries) or 'part' in unit
    earlier = registry.units.get(unit['id'])
    if earlier is not None and earlier.unloaded:
        unloaded.is_resaved = earlier.unloaded.is_resaved
        unloaded.stand_ins = earlier.unloaded.stand_ins if 'part' in unit else {}
    for name in names:
        unloaded.placeholders[name] = Placeholder('the value of ' + name, unloaded.message, advice)
        rebind(user_ns, registry, name, unloaded.placeholders[name])
    roots = [('c', class_id) for class_id, _ in loaded.outer['classes']]
    record = UnitRecord(unit['id'], unit['version'],
                        tuple(sorted([*roots, *(('n', name) for name in part.names)])))
    record.unloaded, record.has_names = unloaded, bool(unloaded.names())
    record.cards = loaded.outer.get('cards', 0)
    record.reasons = dict.fromkeys(unloaded.names(), unloaded.message)
    record.nbytes = bytes_of(unit)
    # A unit that was not read may need any class.
    refers = loaded.outer.get('refers', (registry.class_refs, ()))
    record.classes, record.globals = map(frozenset, refers)
    registry.clock = max(registry.clock, unit['version'])
    replace_unit(registry, record)
    return record


def bytes_of(unit: dict) -> int:
    return sum(blob['bytes'] for blob in (unit['skeleton'], *unit['buffers']))


def rebind(user_ns: dict, registry: Any, name: str, value: object) -> None:
    """Also follows `copy = name`, where a cell has copied the name's placeholder."""
    record = registry.units.get(registry.unit_of.get(('n', name)))
    before = value_of(user_ns, name)
    if record and record.unloaded and record.unloaded.placeholders.get(name, LOST) is before:
        for alias in [key for key, each in list(user_ns.items()) if each is before]:
            bind(user_ns, alias, value)
    bind(user_ns, name, value)
    registry.bound[name] = id(value)


def take_unit(user_ns, registry, loaded):
    outer, unit = loaded.outer, loaded.unit
    for filename, source, *number in outer['sources']:
        if filename not in linecache.cache:
            lines = source.splitlines(True)
            linecache.cache[filename] = (len(source), None, lines, filename)
        if number and number[0] is not None:
            cell_numbers().setdefault(filename, number[0])
    values, part = values_in(loaded.items), unit.get('part')
    # As IPython has them: else the next pickle would differ.
    names = list(map(sys.intern, part.names if part else outer['names']))
    for name in names:
        value = values.get(name, LOST)
        if name in registry.places:
            registry.to_attach[name] = value
            registry.bound[name] = id(value)
        else:
            rebind(user_ns, registry, name, value)
    for place in part.entries if part else ():
        give_entries(registry, loaded, place, [*chosen_entries(place, values, part).values()])
    roots = [('c', class_id) for class_id, _ in outer['classes']]
    roots += [('n', name) for name in names]
    record = UnitRecord(unit['id'], unit['version'], tuple(sorted(roots)))
    # A loaded remainder gets no digest, so that the next capture pickles its values anew.
    record.digest = None if part else unit['skeleton']['hash']
    record.values = {} if part else dict(zip(unit['names'], unit.get('values', ())))
    record.hashes = [blob['hash'] for blob in unit['buffers']]
    record.classes, record.globals = map(frozenset, outer['refers'])
    record.reasons = {name: reason for name, reason in outer['reasons']
                      if not part or name in names}
    record.nbytes, record.files = bytes_of(unit), outer.get('files', {})
    record.cards = outer.get('cards', 0)
    record.calls_cuda = calls_cuda(outer['body'])
    if 'inline' not in unit['skeleton'] and not loaded.patch and not part:
        record.pickled = unit['skeleton']
    registry.clock = max(registry.clock, unit['version'])
    for blob in unit['buffers']:
        if 'inline' not in blob:
            registry.blobs[blob['hash']] = blob
    registry.newly_loaded.add(record.id)
    replace_unit(registry, record)


def bind(user_ns, name, value):
    shell = shell_of(user_ns)
    if name.startswith('Out['):
        count = int(name[4:-1])
        user_ns.setdefault('Out', {})[count] = value
        user_ns[f'_{count}'] = value
        return
    user_ns[name] = value
    if name in LAST_OUTPUTS and shell is not None:
        # IPython goes on with these only where they are its own.
        setattr(shell.displayhook, name, value)
        # IPython 9 takes a value that is not the hidden one for the user's own, and keeps it.
        shell.user_ns_hidden[name] = value


def shell_of(user_ns):
    shell = sys.modules['IPython'].get_ipython() if 'IPython' in sys.modules else None
    return shell if shell is not None and shell.user_ns is user_ns else None


def remove_names(user_ns, registry, names):
    Problems.forget_loading_of(names)
    for name in names:
        registry.bound.pop(name, None)
        registry.loaded_places.pop(name, None)
        if name.startswith('Out['):
            user_ns.get('Out', {}).pop(int(name[4:-1]), None)
            user_ns.pop(f'_{name[4:-1]}', None)
        elif name in registry.hidden and name in user_ns:
            # the name of IPython's own that the user had taken
            user_ns.pop(name)
        else:
            user_ns.pop(name, None)
