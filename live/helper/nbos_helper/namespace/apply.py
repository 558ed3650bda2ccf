"""Taking units that another process captured."""

import io
import linecache
import pickle
import sys
from typing import Any

from .. import wire
from ..problems import Problems, error_text, restored_in_part, restoring
from .capture import remove_unit, replace_unit
from ..class_making import BY_NAME_ONLY, make_class, set_attribute
from ..gpu.cards import CARDS
from ..gpu.copies import calls_cuda
from ..gpu.imports import GPU_IMPORTS
from ..pickling.classes import can_become
from ..buffers.packs import unpack
from .patches import apply_patch
from .registry import UnitRecord, cell_numbers
from ..pickling.set_order import fill_in_order
from .salvage import Salvager
from .units import LAST_ERROR, LAST_OUTPUTS, PACKED_FORMAT, PATCHED_FORMAT, SKELETON_FORMAT
from ..wire import Placeholder
from ..wire.cards import WAITS_FOR_GPU, NeedsCards, Uploads
from .witness import Look

# Of a name whose value was lost with what led to it.
LOST = Placeholder('value', 'it could not be pickled')
STILL_SAVED = 'Make it again, or remove the cause and run `nbos sleep` to load it again.'
SAVED_EARLIER = 'Make it again, or remove the cause and `%undo` to a cell before the failure.'
NO_ROOM = (
    'the GPU has no room for %s. The values are still saved, and each cell with a GPU tries to '
    'load them again: delete other variables to make room.'
)


class ClassMissing(LookupError):
    """A class is neither here nor part of the update. The argument is its id."""

    def __str__(self) -> str:
        return 'a class that this value needs has not been loaded'


class Load:
    """One apply: what the functions that rebuild objects need to know."""

    def __init__(self, user_ns, registry, uploads):
        self.user_ns = user_ns
        self.registry = registry
        self.uploads = uploads
        # unit id -> (unit, the cards that it lacks, what its skeleton refers to)
        self.put_off = {}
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
            if known is None:
                raise ClassMissing(class_id)
            return known
        self.settled.add(class_id)
        try:
            declared = load_pickle(declared, ())
        except NeedsCards:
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
        return known


class StateUnpickler(pickle.Unpickler):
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

    def __init__(self, unit, read_blob):
        self.unit = unit
        content = read_blob(unit['skeleton'])
        outer = pickle.loads(content)
        if outer.get('cards', 0) > wire.LOADING.uploads.cards:
            raise NeedsCards(outer['cards'], outer)
        self.buffers = [read_blob(blob) for blob in unit['buffers']]
        self.patch = b''
        if outer['v'] == PATCHED_FORMAT:
            self.patch, outer = outer['patch'], pickle.loads(self.buffers.pop(0))
        if outer['v'] == PACKED_FORMAT:
            self.buffers = unpack(self.buffers, outer['layout'])
        elif outer['v'] != SKELETON_FORMAT:
            raise ValueError(f'state of format {outer["v"]}, this helper reads {SKELETON_FORMAT}')
        self.outer = outer
        self.classes = outer['classes']
        self.nbytes = len(content) + sum(blob['bytes'] for blob in unit['buffers'])
        self.items = self.error = None
        self.busy = False

    def names_any(self, packages: set[str]) -> bool:
        pickles = [self.outer['body'], *(declared for _, declared in self.classes)]
        return any(name.encode() in each for name in packages for each in pickles)

    def try_to_load(self):
        """Sets `items`, or `error`; nothing while it is at it already."""
        if self.busy or self.items is not None:
            return
        self.busy = True
        try:
            for class_id, _ in self.classes:
                wire.LOADING.class_of(class_id)
            self.items = load_pickle(self.outer['body'], self.buffers, self.patch)
        except Exception as error:
            self.error = error
        finally:
            self.busy = False


def apply_state(user_ns, update, registry, read_blob):
    """See registry.py. The names of a unit that fails say so when they are used."""
    if update['reset']:
        remove_names(user_ns, registry, list(registry.bound))
        registry.clear()
    # Large outputs exist only in this process, and an undo may bring their names in other units.
    arriving = {('n', name) for unit in update['units'] for name in unit['names']}
    for record in list(registry.units.values()):
        if not record.travels and not arriving.isdisjoint(record.roots):
            remove_unit(registry, record.id)
    failed, loaded, recovered = [], [], []
    units = [unit for unit in update['units'] if unit['kind'] != 'ambient']
    for unit_id in [unit['id'] for unit in units] + list(update['dropped']):
        registry.waiting.pop(unit_id, None)
    for name in (name for unit in units for name in unit['names']):
        Problems.unrestored.pop(name, None)
    uploads = Uploads(len(update.get('devices') or ()), update.get('onHost', False))
    before, wire.LOADING = wire.LOADING, Load(user_ns, registry, uploads)
    load = wire.LOADING
    try:
        for unit in units:
            bring(unit, read_blob, loaded, failed)
        for unit, class_id in list(registry.waiting.values()):
            if class_id in wire.LOADING.bringing or registry.class_of(class_id) is not None:
                bring(unit, read_blob, loaded, failed)
        # What fails is tried once more, after the others.
        for each in loaded + loaded:
            # Hooks and patches cannot wait, because any cell may depend on them.
            is_attached = any(name in registry.places for name in each.unit['names'])
            with GPU_IMPORTS.refused(not uploads.cards and not is_attached):
                each.try_to_load()
        for each in loaded:
            unit_id = each.unit['id']
            if each.items is not None:
                if registry.waiting.pop(unit_id, None):
                    recovered.append(unit_id)
                    for name in each.unit['names']:
                        Problems.unrestored.pop(name, None)
                take_unit(user_ns, registry, each)
                continue
            if isinstance(each.error, NeedsCards):
                put_off(each.unit, each.error.args[0], each.outer)
                continue
            if not uploads.cards and each.names_any(GPU_IMPORTS.misled()):
                put_off(each.unit, 1, each.outer)
                continue
            if each.outer.get('cards') and 'out of memory' in str(each.error).lower():
                put_off(each.unit, each.outer['cards'], each.outer)
                CARDS.notes.append(NO_ROOM % ', '.join(each.unit['names']))
                continue
            if update.get('salvages') and salvage(registry, each):
                take_unit(user_ns, registry, each)
                continue
            failed.append(failure_of(each.unit, each.error))
            if isinstance(each.error, ClassMissing):
                registry.waiting[unit_id] = (each.unit, each.error.args[0])
    finally:
        wire.LOADING = before
        load.uploads.moved.clear()
        # Their tracebacks hold what was loaded in part, on a card too.
        for each in loaded:
            each.error = None
    for each in load.put_off.values():
        mark_waiting(user_ns, registry, *each)
    if load.uploads.fell_back:
        CARDS.notes.append('this host has no real GPU, so values that were on one are on the CPU.')
    for unit_id in update['dropped']:
        if unit_id in registry.units:
            remove_unit(registry, unit_id)
    messages = {each['unit']: each['message'] for each in failed}
    for unit in units:
        if unit['id'] in messages:
            mark_missing(user_ns, registry, unit, messages[unit['id']])
    for unit in update.get('lost') or ():
        mark_missing(user_ns, registry, unit, unit['message'])
    registry.hold_classes()
    registry.hold_until_next_cell()
    if any(type(record.witness) is Missing for record in registry.index.notable.values()):
        # The next version of a failed unit may load, and comes without its unchanged classes.
        registry.held_classes += map(registry.class_of, registry.class_refs)
    registry.forget_old_blobs()
    bound = {key for record in registry.units.values() for kind, key in record.roots if kind == 'n'}
    bound.update(registry.to_attach)
    remove_names(user_ns, registry, [name for name in registry.bound if name not in bound])
    return {'failed': failed, 'recovered': recovered, 'waiting': list(load.put_off)}


def salvage(registry: Any, loaded: LoadedUnit) -> bool:
    """Restores the intact entries of a failed unit's places. True if all else in it is intact."""
    places = [name for name in loaded.unit['names'] if name in registry.places]
    if not places or loaded.patch:
        return False
    find_class = StateUnpickler(io.BytesIO()).find_class
    salvager = Salvager(loaded.outer['body'], loaded.buffers, find_class)
    with restoring(places[0]):
        items = salvager.load()
        for _, name, value in items:
            if name in places:
                dropped = salvager.drop_broken(name, value)
                registry.to_attach[name] = value
                if dropped and name != LAST_ERROR:
                    Problems.unrestored[name] = f'{", ".join(dropped)}: {error_text(loaded.error)}'
        # A missing class may still arrive, and its unit is then loaded again.
        if salvager.is_intact(items) and not isinstance(loaded.error, ClassMissing):
            loaded.items = items
    return loaded.items is not None


def bring(unit, read_blob, loaded, failed):
    """Reads a unit, so that the classes in it are known to the others."""
    try:
        each = LoadedUnit(unit, read_blob)
        for class_id, declared in each.classes:
            wire.LOADING.bringing[class_id] = (each, declared)
        loaded.append(each)
    except NeedsCards as needs:
        put_off(unit, *needs.args)
    except Exception as error:
        failed.append(failure_of(unit, error))


def put_off(unit: dict, cards: int, outer: dict) -> None:
    load = wire.LOADING
    load.put_off[unit['id']] = (unit, cards, outer['refers'])
    load.registry.waiting.pop(unit['id'], None)
    load.registry.waiting_classes.update((class_id, cards) for class_id, _ in outer['classes'])


def mark_waiting(user_ns: dict, registry: Any, unit: dict, cards: int, refers: tuple) -> None:
    """The unit keeps its last record, and no capture looks at its placeholders."""
    names = sorted(name for name in unit['names'] if name not in registry.places)
    record = UnitRecord(unit['id'], unit['version'], tuple(('n', name) for name in names))
    record.cards, record.is_waiting = cards, True
    record.nbytes = sum(blob['bytes'] for blob in (unit['skeleton'], *unit['buffers']))
    record.classes, record.globals = map(frozenset, refers)
    for name in names:
        placeholder = Placeholder('the value of ' + name, WAITS_FOR_GPU)
        bind(user_ns, name, placeholder)
        registry.bound[name] = id(placeholder)
    registry.clock = max(registry.clock, unit['version'])
    replace_unit(registry, record)


def failure_of(unit, error):
    return {
        'unit': unit['id'],
        'names': unit['names'],
        'message': f'{type(error).__name__}: {error}'[:500],
    }


class Missing:
    """In the place of a witness: that names have a placeholder still is no change of the state."""

    def __init__(self, placeholder):
        self.placeholder = placeholder

    def look(self, values):
        return Look([], b'') if all(value is self.placeholder for value in values) else None


def is_missing(registry: Any, name: str) -> bool:
    record = registry.units.get(registry.unit_of.get(('n', name)))
    return record is not None and type(record.witness) is Missing


def mark_missing(user_ns, registry, unit, message):
    """What could not be loaded here is still in the log, where other processes find it."""
    names = [name for name in unit['names'] if name not in registry.places]
    if not names:
        return
    advice = SAVED_EARLIER if restored_in_part(registry.places) else STILL_SAVED
    placeholder = Placeholder('the value of ' + ', '.join(names), message, advice)
    record = UnitRecord(unit['id'], unit['version'], tuple(('n', name) for name in sorted(names)))
    record.witness = Missing(placeholder)
    record.reasons = dict.fromkeys(names, message)
    for name in names:
        bind(user_ns, name, placeholder)
        registry.bound[name] = id(placeholder)
    registry.clock = max(registry.clock, unit['version'])
    replace_unit(registry, record)


def take_unit(user_ns, registry, loaded):
    outer, unit = loaded.outer, loaded.unit
    for filename, source, *number in outer['sources']:
        if filename not in linecache.cache:
            lines = source.splitlines(True)
            linecache.cache[filename] = (len(source), None, lines, filename)
        if number and number[0] is not None:
            cell_numbers().setdefault(filename, number[0])
    values = {item[1]: item[2] for item in loaded.items if type(item) is list and item[0] == 'n'}
    # As IPython has them: else the next pickle would differ.
    names = list(map(sys.intern, outer['names']))
    for name in names:
        value = values.get(name, LOST)
        if name in registry.places:
            registry.to_attach[name] = value
        else:
            bind(user_ns, name, value)
        registry.bound[name] = id(value)
    roots = [('c', class_id) for class_id, _ in outer['classes']]
    roots += [('n', name) for name in names]
    record = UnitRecord(unit['id'], unit['version'], tuple(sorted(roots)))
    record.digest = unit['skeleton']['hash']
    record.values = dict(zip(unit['names'], unit.get('values', ())))
    record.hashes = [blob['hash'] for blob in unit['buffers']]
    record.classes, record.globals = map(frozenset, outer['refers'])
    record.reasons = dict(outer['reasons'])
    record.nbytes = loaded.nbytes
    record.cards = outer.get('cards', 0)
    record.calls_cuda = calls_cuda(outer['body'])
    if 'inline' not in unit['skeleton'] and not loaded.patch:
        record.pickled = unit['skeleton']
    registry.clock = max(registry.clock, unit['version'])
    for blob in unit['buffers']:
        if 'inline' not in blob:
            registry.blobs[blob['hash']] = blob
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
    for name in names:
        registry.bound.pop(name, None)
        registry.loaded_places.pop(name, None)
        Problems.unrestored.pop(name, None)
        if name.startswith('Out['):
            user_ns.get('Out', {}).pop(int(name[4:-1]), None)
            user_ns.pop(f'_{name[4:-1]}', None)
        elif name in registry.hidden and name in user_ns:
            # the name of IPython's own that the user had taken
            user_ns.pop(name)
        else:
            user_ns.pop(name, None)
