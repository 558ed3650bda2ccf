"""State of a kernel: which objects make a unit, what of it is new, and how it comes back.

What the modules that know of the kernel use of those that know of a namespace alone:

Registry(user_ns=None)
    What is known between cells; holds no user object strongly. Made before the first cell, so that
    it knows which names are IPython's own; None means the namespace of IPython's shell. `excluded`
    maps names that stay out to the reason shown. `units` maps a unit's id to its UnitRecord.

capture(user_ns, reached, registry, tracker, limits) -> delta
    A Delta of live/protocol/log/entries.ts as a dict, without `pinned` ([]). `reached` is the set
    of names that the cell can have touched, or None for all; units that those reach, rebound, new
    and deleted names are found here. When nothing changed, `units` and `dropped` are empty.
    `tracker.hashes({(address, nbytes): view})` gives each buffer's SHA-256 under the same key, in
    hex or as a Digest that is known after `tracker.finish()`.
    `tracker.write_blob(view) -> blob` hashes and spools bytes (and keeps no reference to `view`).
    `limits`: {'quotaBytes': 0 for none, 'outBytes': of one Out
    entry, 'unitSeconds': of one call of user code while pickling, 'excluded': names that stay out
    with the reason shown, 'pieces': most buffers of all units, 'copies': the Copies of gpu/,
    'aliases': names that travel by other means, 'limit': the Limit of budget.py}; each may be left
    out. Raises PutOff, and has then changed no unit.

apply_state(user_ns, update, registry, read_blob) -> {'failed': [{unit, names, message}],
                                                       'recovered': [ids], 'waiting': [ids]}
    `update` is a StateUpdate of live/agent/kernel/runtime.ts; units of kind 'ambient' are passed
    over. `read_blob(blob)` gives a verified buffer; writable and private for large ones. A unit
    that fails because a class is not there yet is loaded once the class comes: `recovered`.
    `lost` of the update lists units that ended processes, each with a `message`. A unit
    that needs more cards than the update's `devices` is `waiting`, and must be given again.
    Names that no unit has are deleted, unless the update `onlyAdds` values to a process that may
    have unsaved cells. Call `shrink_unloaded` before such an update.

unreplicated_names(registry) -> [{name, reason, isGone?}]
"""

import contextlib
import os
import weakref
from collections.abc import Iterator

from ..budget import BUDGET, PutOff
from ..naming import the_shell
from .derived_keys import DerivedKeys
from .unit_index import UnitIndex
from .witness import release_values_if_short

HIDDEN_NAMES = frozenset(
    'In Out _ih _oh _dh _i _ii _iii exit quit open get_ipython nbos __name__ __doc__ __package__'
    ' __loader__ __spec__ __builtin__ __builtins__ __file__ __session__'.split()
)
NEVER_CARRIED = frozenset(
    'In Out _ih _oh _dh _i _ii _iii get_ipython nbos __builtins__ __builtin__'.split()
)


def is_numbered(name: str) -> bool:
    """`_3` is `Out[3]` and `_i3` the text of a cell. Both are rebuilt from what is carried."""
    return name[:1] == '_' and name[1:].lstrip('i').isdigit()


def shell_namespace():
    """The user's namespace, {} where there is no IPython."""
    shell = the_shell()
    return {} if shell is None else shell.user_ns


def cell_numbers():
    """IPython's own table: name of a cell's code → its number, by which tracebacks call it."""
    return getattr(getattr(the_shell(), 'compile', None), '_filename_map', {})


class UnitRecord:
    """What the last capture or apply knew of a unit; plain data only."""

    __slots__ = (
        'id', 'version', 'roots', 'digest', 'hashes', 'classes', 'globals', 'careful', 'reasons',
        'nbytes', 'travels', 'witness', 'pickled', 'is_restless', 'has_refused', 'cards',
        'is_waiting', 'calls_cuda', 'has_names', 'values', 'unloaded', 'files',
    )

    def __init__(self, unit_id, version, roots):
        self.id = unit_id
        self.version = version
        # names and class ids, as (kind, key) with kind 'n' or 'c'
        self.roots = roots
        self.has_names = any(kind == 'n' for kind, _ in roots)
        # SHA-256 of the skeleton, and of each buffer
        self.digest = None
        self.hashes = []
        # ids of classes that it refers to, names that functions in it use
        self.classes = frozenset()
        self.globals = frozenset()
        self.careful = False
        # name -> reason
        self.reasons = {}
        self.nbytes = 0
        # whether the kernel's table has it; not when it is over a limit
        self.travels = True
        # of witness.py; None for none, False where there can be none
        self.witness = None
        # blob of the whole unit as the witness saw it, where that is a file
        self.pickled = None
        # whether a witness was of no use, since too much had changed
        self.is_restless = False
        # whether this process has what others have placeholders for
        self.has_refused = False
        # cards that it needs, and whether its names are placeholders until a cell has as many
        self.cards = 0
        self.is_waiting = False
        # whether it holds something of a library that may call CUDA
        self.calls_cuda = False
        # name -> short hash of its value when pickled alone, where that is known
        self.values = {}
        # an `Unloaded` (see unloaded.py) if this process has not loaded the unit, else None
        self.unloaded = None
        # path -> FileIdentity, of the files that it has open or mapped
        self.files = {}


class Registry:
    """See the interface above. Objects are known by weak references and ids only."""

    # Places that a cell does not reach. What their code changes is found when the kernel is idle.
    callbacks: frozenset = frozenset()
    # place → sift(run, its values, whether some were refused), which may take values out.
    sifters: dict = {}

    def __init__(self, user_ns=None, places=frozenset(), attached=dict):
        if user_ns is None:
            user_ns = shell_namespace()
        # Names of what is state too, but in no namespace, and the function that gives name → value.
        self.places = places
        self.attached = attached
        # name -> value of those that came with an update
        self.to_attach = {}
        # name -> value of the places as they were loaded, for verification; a capture clears it
        self.loaded_places = {}
        # (place, entries) loaded from remainders, to be merged into each place's current value
        self.to_merge = []
        # ids of the units that were loaded since the last cell began
        self.newly_loaded = set()
        # name -> the classes of untested libraries in its last pickle (`findings.opaque`), if any
        self.opaque = {}
        self.units = {}
        self.index = UnitIndex()
        # root -> unit id
        self.unit_of = {}
        # name -> id() of its object at the last capture: a cheap sign that it was rebound
        self.bound = {}
        # hash -> blob of buffers that the table has as files
        self.blobs = {}
        # class id <-> class
        self.class_refs = {}
        self.class_ids = {}
        self.excluded = {}
        self.refused_types = weakref.WeakKeyDictionary()
        # root -> (id of its value, why nothing of it can be carried)
        self.hopeless = {}
        # class id -> cards, of classes whose unit waits for them
        self.waiting_classes = {}
        # process ids of data loaders' workers that wait for the next epoch
        self.idle_workers = set()
        # process ids of the workers of pools that variables hold
        self.pool_workers = set()
        # name with a reason -> `findings.causes` of its last pickle in this process
        self.causes = {}
        # root -> how its last pickle will differ in a new process (`findings.remarks`), if at all
        self.remarks = {}
        # name -> the `findings.gpu_ranges` of its last pickle, if there are any
        self.gpu_ranges = {}
        # units whose pickle the last capture found unchanged, although their objects may differ
        self.rechecks = set()
        # whether the next capture must check all names, because a postponed capture had to
        self.owes_all = False
        # classes of the objects in units that are not loaded: nothing else may hold them
        self.held_classes = []
        # see `hold_until_next_cell`
        self.saved_classes = []
        # type variables of __main__ by a stable key; small, so held
        self.once = {}
        self.clock = 0
        self.unnumbered = DerivedKeys(
            lambda keys: [key for key in keys if isinstance(key, str) and not is_numbered(key)])
        self.output_names = DerivedKeys(lambda counts: [f'Out[{count}]' for count in counts])
        self.hidden = {
            name: id(user_ns[name]) for name in HIDDEN_NAMES if name in user_ns
        }

    def carries(self, name, value):
        """Whether a name of the namespace is the user's."""
        if name in HIDDEN_NAMES:
            return name not in NEVER_CARRIED and self.hidden.get(name, id(value)) != id(value)
        return not is_numbered(name)

    def class_id(self, cls):
        """Stable id of a class that travels by value."""
        known = self.class_ids.get(id(cls))
        if known is not None and self.class_refs[known]() is cls:
            return known
        fresh = 'c' + os.urandom(6).hex()
        self.learn_class(fresh, cls)
        return fresh

    def learn_class(self, class_id, cls):
        self.class_refs[class_id] = weakref.ref(cls)
        self.class_ids[id(cls)] = class_id

    def class_of(self, class_id):
        """The class, None when it is no more."""
        ref = self.class_refs.get(class_id)
        return None if ref is None else ref()

    def forget_dead_classes(self) -> list[str]:
        """Returns the ids of the classes that were garbage collected."""
        dead = [key for key, ref in self.class_refs.items() if ref() is None]
        for key in dead:
            del self.class_refs[key]
        if dead:
            self.class_ids = {k: v for k, v in self.class_ids.items() if v in self.class_refs}
        return dead

    @contextlib.contextmanager
    def undone_if_put_off(self) -> Iterator[None]:
        """Rolls the unit tables back if the block raises PutOff.

        The backup is shallow, so the block must replace records instead of mutating them.
        """
        tables = () if BUDGET.limit is None else ('units', 'unit_of', 'index', 'blobs')
        before = {name: getattr(self, name).copy() for name in tables}
        try:
            yield
        except PutOff:
            vars(self).update(before)
            raise

    def forget_old_blobs(self) -> None:
        """The agent deletes the file of a blob that no unit uses, so it must be written again."""
        if not self.blobs:
            return
        records = self.index.notable.values()
        used = {each for record in records if record.travels for each in record.hashes}
        self.blobs = {key: blob for key, blob in self.blobs.items() if key in used}

    def unloaded(self) -> list:
        """The records of the units that this process has not loaded."""
        return list(self.index.unloaded.values())

    def needed_by_waiting(self) -> dict:
        """The records of the units that are not loaded, and of their classes, by id."""
        found, records = {}, self.unloaded()
        while records:
            record = records.pop()
            if record is not None and record.id not in found:
                found[record.id] = record
                records += [self.units.get(self.unit_of.get(('c', key))) for key in record.classes]
        return found

    def hold_classes(self) -> None:
        records = self.needed_by_waiting().values()
        self.held_classes = [self.class_of(key) for record in records for key in record.classes]

    def hold_until_next_cell(self) -> None:
        """Keeps the saved classes from the garbage collector: later units name them only by id.

        A pickle can refer to a class of which no loaded object is an instance, as when
        `__setstate__` rebuilds a part.
        """
        self.saved_classes = [
            ref() for key, ref in self.class_refs.items() if ('c', key) in self.unit_of]

    def release_held(self) -> None:
        """Call before the user's code runs, so that it can free classes, texts and numbers."""
        self.saved_classes = []
        release_values_if_short(self.units.values())

    def forget(self) -> list:
        """Forgets the units that the next capture can make anew; their ids."""
        kept, before = self.needed_by_waiting(), dict(vars(self))
        self.clear()
        for record in kept.values():
            self.units[record.id] = record
            self.index.update(record)
            self.unit_of.update(dict.fromkeys(record.roots, record.id))
            record.digest = record.witness = None
            if record.unloaded:
                record.unloaded.has_shrunk |= record.unloaded.is_resaved
        if kept:
            for name in ('bound', 'class_refs', 'class_ids', 'held_classes', 'waiting_classes'):
                setattr(self, name, before[name])
        return [unit_id for unit_id in before['units'] if unit_id not in kept]

    def clear(self):
        excluded, hidden, clock = self.excluded, self.hidden, self.clock
        self.__init__({}, self.places, self.attached)
        self.excluded, self.hidden, self.clock = excluded, hidden, clock


def unreplicated_names(registry):
    """All names that exist here but are carried in part or not at all, with the reason.

    `isGone` marks a name for which this process, too, has only placeholders.
    """
    found = {}
    for record in registry.index.notable.values():
        if not record.reasons:
            continue
        gone = {'isGone': True} if record.travels and not record.has_refused else {}
        for name, reason in record.reasons.items():
            found[name] = {'reason': reason, **gone}
    found.update((name, {'reason': reason}) for name, reason in registry.excluded.items())
    return [{'name': name, **found[name]} for name in sorted(found)]
