"""Which roots make a unit, and what of it changed.

A root is a name or a class. To find what two roots share, the memos of their pickles are compared:
a memo holds each object that was met, by id, so this costs two set operations in C and looks at
nothing that was not pickled anyway. What cannot change (strings, functions that an import finds,
modules, enum members…) does not join; a tuple is in the memo together with what it holds.

Only roots in question are pickled: new and rebound names, names that the cell can have touched,
whole units of those, classes that they refer to, names that their functions use. By induction a
root outside shares nothing with one inside, unless through something that is no state of ours (a
cache in a module); that is found when all are looked at, between cells.
"""

import hashlib
import itertools
import operator
import pickle
import types
from collections.abc import Iterator
from typing import Any

from ..budget import BUDGET
from ..internals import address_of_buffer
from ..pickling.classes import declared_class
from ..buffers.hashing import hash_bytes, hex_of
from ..buffers.packs import Pack, pack
from ..naming import is_importable, is_made_by_hand, type_name
from ..pickling.pickler import dump_roots
from ..pickling.tensors import LIVE_GRAPH
from ..wire import ClassContent
from .registry import HIDDEN_NAMES

SKELETON_FORMAT = 1
# A patch for a skeleton, which is the first of the unit's buffers.
PATCHED_FORMAT = 2
# A skeleton with a `layout`, which says where its buffers lie in packs.
PACKED_FORMAT = 3
OUT_BYTES = 1024 * 1024
REASONS_SHOWN = 3
# Types that do not join what shares them; instances of subclasses as well.
UNCHANGING = (
    str, bytes, tuple, frozenset, int, float, complex, range, slice, type,
    types.BuiltinFunctionType, types.MethodDescriptorType, types.WrapperDescriptorType,
    types.GetSetDescriptorType, types.MemberDescriptorType, types.GenericAlias,
)
DELETED = object()
# The place of `sys.last_value`. Like an output, it is not worth a pin.
LAST_ERROR = 'last error'
LAST_OUTPUTS = ('_', '__', '___')


def roots_of_namespace(run):
    """name -> value of all that is the user's, entries of Out as `Out[3]`."""
    registry, excluded = run.registry, run.registry.excluded
    names = registry.unnumbered.of(run.user_ns)
    # One call in C reads all values, so that no thread of the user runs in between.
    values = list(map(run.user_ns.get, names, itertools.repeat(DELETED)))
    exists = map(operator.is_not, values, itertools.repeat(DELETED))
    found = dict(itertools.compress(zip(names, values), exists))
    # A test of each name in Python would cost a millisecond for a thousand variables.
    hidden = [name for name in HIDDEN_NAMES
              if name in found and not registry.carries(name, found[name])]
    for name in (*hidden, *excluded, *run.aliases):
        found.pop(name, None)
    out = run.user_ns.get('Out')
    if isinstance(out, dict):
        out = out.copy()
        found.update(zip(registry.output_names.of(out), out.values()))
    found.update(registry.attached())
    return found


def changed_names(bound: dict, names: dict) -> tuple[list, list]:
    """The new or rebound names, and the deleted ones. `bound` has the ids of earlier values."""
    differs = map(operator.ne, map(bound.get, names), map(id, names.values()))
    rebound = list(itertools.compress(names, differs))
    if len(bound) + sum(name not in bound for name in rebound) == len(names):
        return rebound, []
    return rebound, list(itertools.filterfalse(names.__contains__, bound))


class Question:
    """The roots that one capture looks at, grown by what they lead to."""

    def __init__(self, run, names):
        self.run = run
        self.names = names
        self.units = {}
        self.fresh = set()
        self.rebound, self.deleted = changed_names(run.registry.bound, names)
        self.used_all = False
        self.left_alone = run.copies.left_alone(run.registry, names)
        self.left_alone.update(record.id for record in run.registry.unloaded())
        # unit id -> its objects, of units that need not be pickled to know what changed
        self.unchanged = {}
        # unit id -> patch for the last pickle, of those among them that did change
        self.patches = {}

    def add_root(self, root):
        """A root with its whole unit; one of no unit is fresh when it exists."""
        registry = self.run.registry
        unit_id = registry.unit_of.get(root)
        if unit_id is None:
            if self.exists(root):
                self.fresh.add(root)
        elif unit_id not in self.units and unit_id not in self.left_alone:
            record = self.units[unit_id] = registry.units[unit_id]
            self.add_links(record.classes, record.globals)

    def add_links(self, classes, used):
        for class_id in classes:
            self.add_root(('c', class_id))
        if '*' in used and not self.used_all:
            self.used_all = True
            used = self.names
        for name in used:
            if name in self.names:
                self.add_root(('n', name))

    def add_users_of(self, collected: list[str]) -> None:
        """Units whose pickles name a class that this process has lost must be pickled anew."""
        for record in self.run.registry.units.values() if collected else ():
            if record.roots and not record.classes.isdisjoint(collected):
                self.add_root(record.roots[0])

    def find_unchanged(self, unit_id):
        """Whether a witness of the unit says so."""
        record = self.units[unit_id]
        if not record.witness or not all(map(self.exists, record.roots)):
            return False
        look = record.witness.look(values_of(self.names, record))
        if look is None or (look.patch and not (record.travels and record.pickled)):
            return False
        self.unchanged[unit_id] = look.objects
        if look.patch:
            self.patches[unit_id] = look.patch
        return True

    def take_shared(self, dumps):
        """Units that were not pickled and share an object with what was: they may be one now."""
        if not self.unchanged or not dumps:
            return []
        met = set().union(*(dump.findings.also for dump in dumps))
        for dump in dumps:
            for objects in dump.memo().objects():
                met.update(map(id, filter(joins, objects)))
        shared = [unit_id for unit_id, groups in self.unchanged.items() if meets(met, groups)]
        for unit_id in shared:
            del self.unchanged[unit_id]
            self.patches.pop(unit_id, None)
        return shared

    def exists(self, root):
        kind, key = root
        if kind == 'n':
            return key in self.names
        return self.run.registry.class_of(key) is not None

    def item(self, root):
        """What is pickled for a root."""
        kind, key = root
        if kind == 'n':
            return [kind, key, self.names[key]]
        return [kind, key, ClassContent(key, self.run.registry.class_of(key))]


def meets(ids: set[int], groups: list[list]) -> bool:
    for group in groups:
        BUDGET.check()
        if not ids.isdisjoint(map(id, group)):
            return True
    return False


def question_of(run, reached):
    """The roots that a cell can have touched, and those seen to be new, rebound or gone."""
    registry, names = run.registry, roots_of_namespace(run)
    question = Question(run, names)
    if reached is None:
        for root in list(registry.unit_of):
            question.add_root(root)
        reached = names
    places = registry.places - registry.callbacks
    for name in (*reached, *places, *question.rebound, *question.deleted):
        question.add_root(('n', name))
    return question


def dump_all(question):
    """Dumps of whole units and of single roots, with all classes that they lead to."""
    run, done, dumps = question.run, set(), []

    def dump(roots, careful=False, reasons=None):
        items = [question.item(root) for root in roots]
        result = dump_roots(run, roots, items, careful)
        sift = run.registry.sifters.get(roots[0][1]) if len(roots) == 1 else None
        if sift and sift(run, items[0][2], result.findings.has_refused):
            result = dump_roots(run, roots, items, careful)
        if reasons is None or len(roots) == 1:
            reasons = reasons_of(run, result)
        note_opaque(run.registry, result)
        note_remarks(run.registry, result)
        note_gpu_ranges(run.registry, result)
        finish_dump(run, result, reasons)
        dumps.append(result)
        question.add_links(result.findings.classes, result.findings.globals)
        return result

    while True:
        waiting = [unit_id for unit_id in question.units if unit_id not in done]
        done.update(waiting)
        # Pickle GPU units first, so that the rule for postponing large GPU state applies before the
        # time budget runs out.
        waiting.sort(key=lambda unit_id: not question.units[unit_id].cards)
        waiting = [unit_id for unit_id in waiting if not question.find_unchanged(unit_id)]
        fresh = sorted(question.fresh - done)
        if not waiting and not fresh:
            waiting = question.take_shared(dumps)
            if not waiting:
                return dumps
        for unit_id in waiting:
            record = question.units[unit_id]
            roots = tuple(root for root in record.roots if question.exists(root))
            if not roots:
                continue
            whole = dump(roots, record.careful, record.reasons)
            if len(roots) > 1 and not run.copies.is_put_off and not is_as_known(whole, record):
                # It may have come apart.
                dumps.pop()
                for root in roots:
                    dump((root,), record.careful)
        for root in fresh:
            done.add(root)
            dump((root,))


def note_opaque(registry: Any, dump: Any) -> None:
    """Records which variables hold objects that an untested library pickles itself.

    A dump of several variables does not show which of them holds the objects, so earlier entries
    for those variables are kept.
    """
    names, found = [key for kind, key in dump.roots if kind == 'n'], dump.findings.opaque
    if not found:
        for name in names if registry.opaque else ():
            registry.opaque.pop(name, None)
    elif len(names) == 1 or registry.opaque.keys().isdisjoint(names):
        registry.opaque.update(dict.fromkeys(names, found))


def note_gpu_ranges(registry: Any, dump: Any) -> None:
    """The ranges of several roots are listed under the first variable among them."""
    names = [key for kind, key in dump.roots if kind == 'n']
    for name in names if registry.gpu_ranges else ():
        registry.gpu_ranges.pop(name, None)
    if names and dump.findings.gpu_ranges:
        registry.gpu_ranges[min(names, key=is_output)] = dump.findings.gpu_ranges


def note_remarks(registry: Any, dump: Any) -> None:
    """Records how the dump's roots will differ in a new process. Merges as `note_opaque` does."""
    found = list(dict.fromkeys(dump.findings.remarks))
    if not found:
        for root in dump.roots if registry.remarks else ():
            registry.remarks.pop(root, None)
    elif len(dump.roots) == 1 or registry.remarks.keys().isdisjoint(dump.roots):
        registry.remarks.update(dict.fromkeys(dump.roots, found))


def values_of(names, record):
    """Of a unit that has no classes."""
    return [names[key] for _, key in record.roots]


def reasons_of(run, dump):
    """What is said of each root of a dump that was not carried whole."""
    notes = dict.fromkeys(dump.findings.notes)
    if all(kind == 'n' and is_output(key) for kind, key in dump.roots):
        # A result that a cell only showed must not keep the kernel on its host.
        notes.pop(LIVE_GRAPH, None)
    reason = '; '.join(list(notes)[:REASONS_SHOWN])
    reasons = {shown_name(run, root): reason for root in dump.roots} if reason else {}
    run.registry.causes.update(dict.fromkeys(reasons, dump.findings.causes))
    return reasons


def is_output(name):
    return name.startswith('Out[') or name in LAST_OUTPUTS


def shown_name(run, root):
    kind, key = root
    if kind == 'n':
        return key
    cls = run.registry.class_of(key)
    name = type_name(cls, '__name__')
    return name if run.names.get(name) is cls else f'class {type_name(cls)}'


def finish_dump(run, dump, reasons):
    """Makes the skeleton and the hashes that say whether something changed."""
    dump.reasons = reasons
    names = [key for kind, key in dump.roots if kind == 'n']
    classes = []
    for kind, key in dump.roots:
        if kind == 'c':
            declared, referred = declared_class(run, key)
            classes.append((key, declared))
            dump.findings.classes |= referred
    findings = dump.findings
    dump.views, layout = pack([buffer.raw() for buffer in findings.buffers])
    dump.skeleton = pickle.dumps({
        **({'v': PACKED_FORMAT, 'layout': layout} if layout else {'v': SKELETON_FORMAT}),
        **({'cards': findings.cards} if findings.cards else {}),
        **({'needsGpu': True} if findings.needs_gpu else {}),
        **({'files': findings.files} if findings.files else {}),
        **({'loadWrites': True} if findings.load_writes else {}),
        **({'loadRunsCode': True} if findings.load_runs_code else {}),
        'names': names,
        'classes': classes,
        'refers': (sorted(findings.classes), sorted(findings.globals)),
        'reasons': sorted(reasons.items()),
        'sources': [
            (name, text, run.cell_numbers.get(name))
            for name, text in sorted(findings.sources.items())
        ],
        'body': dump.body,
    }, 5)
    dump.digest = hash_bytes(dump.skeleton)
    if run.copies.is_put_off:
        dump.hashes = []
        return
    places = [
        None if isinstance(view, Pack) else (address_of_buffer(view), view.nbytes)
        for view in dump.views
    ]
    placed = list(zip(places, dump.views))
    unseen = {place: view for place, view in placed if place and place not in run.prints}
    if unseen:
        run.prints.update(run.tracker.hashes(unseen))
    dump.hashes = [run.prints[place] if place else view.digest() for place, view in placed]


class PatchedDump:
    """A unit as it was pickled before, and what changed since."""

    def __init__(self, pickled, patch):
        self.skeleton = pickle.dumps({'v': PATCHED_FORMAT, 'patch': patch}, 5)
        self.digest = hashlib.sha256(self.skeleton).hexdigest()
        self.hashes, self.views = [pickled['hash']], [memoryview(b'')]


def is_as_known(dump, record):
    """What was made again after a move looks the same, but the process before has the old one."""
    return (
        dump.findings.has_refused <= record.has_refused
        and dump.digest == record.digest
        and dump.roots == record.roots
        and len(dump.hashes) == len(record.hashes)
        and all(hex_of(dump.hashes[at]) == record.hashes[at] for at in smallest_first(dump))
    )


def smallest_first(dump: Any) -> list:
    """Indexes of a dump's buffers. Other threads hash the large ones meanwhile."""
    return sorted(range(len(dump.views)), key=lambda at: dump.views[at].nbytes)


def join(run, dumps):
    """Sets of dumps that share something mutable."""
    group = list(range(len(dumps)))

    def find(at):
        while group[at] != at:
            group[at] = group[group[at]]
            at = group[at]
        return at

    first_of = {}
    for at, key in shared_objects(run, dumps):
        group[find(at)] = find(first_of.setdefault(key, at))
    # A name bound to a class goes with it.
    place = {root: at for at, dump in enumerate(dumps) for root in dump.roots}
    for at, dump in enumerate(dumps):
        for kind, key in dump.roots:
            value = run.names.get(key) if kind == 'n' else None
            # not isinstance, which asks lazy proxies for their class
            if issubclass(type(value), type):
                class_root = ('c', run.registry.class_ids.get(id(value)))
                if class_root in place:
                    group[find(at)] = find(place[class_root])
    joined = {}
    for at, dump in enumerate(dumps):
        joined.setdefault(find(at), []).append(dump)
    return list(joined.values())


def shared_objects(run: Any, dumps: list) -> Iterator[tuple[int, int]]:
    """(index of a dump, id of an object) for mutable objects that more than one dump met."""
    if len(dumps) < 2:
        return
    largest = max(dumps, key=lambda dump: len(dump.skeleton))
    seen, shared = set(), set()
    for dump in sorted(dumps, key=lambda dump: dump is largest):
        for ids in dump.memo().ids():
            shared.update(seen.intersection(ids))
            if dump is not largest:
                seen.update(ids)
    # id -> cached result of `joins`; many dumps contain the same classes and functions
    verdicts = {key: True for dump in dumps for key in dump.findings.also}
    shared.difference_update(run.frozen)
    shared.update(verdicts)
    for at, dump in enumerate(dumps):
        yield from ((at, key) for key in dump.findings.also)
        for key, obj in dump.memo().among(shared) if shared else ():
            if key not in verdicts:
                verdicts[key] = joins(obj)
            if verdicts[key]:
                yield at, key


def joins(obj):
    """Whether names that share an object are one unit."""
    try:
        if isinstance(obj, types.ModuleType):
            return is_made_by_hand(obj)
        return not isinstance(obj, UNCHANGING) and not (
            callable(obj) and hasattr(obj, '__qualname__') and is_importable(obj)
        )
    except Exception:
        # a proxy that fails when asked for its class
        return True
