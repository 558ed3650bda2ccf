"""Whether a large unit of plain objects is as it was, without pickling it again.

A Witness goes through all objects from the unit's names on, level by level, in C: what each object
holds must be the very objects that it held when the unit was pickled. Numbers and texts are held
meanwhile, so that none of them can be gone and another one be in its place. When memory is short,
their values are compared instead, which is slower. All other objects are known by their address
only; one that is gone and replaced by another with the same content is no change of the state.

Objects are looked at a thousand at a time. Where only what a few of these hold has changed, the
unit travels as it was before, with a patch; see patches.py.
"""

import array
import collections
import copyreg
import enum
import gc
import itertools
import logging
import marshal
import sys
import types
import weakref
from collections.abc import Iterable
from operator import attrgetter
from typing import Any

from ..budget import BUDGET
from ..cgroups import host_room
from ..internals import addresses, member_addresses
from ..pickling.made_again import Plain
from ..naming import MADE_BY_HAND, share_freely
from ..room import MEMORY_CHECK_BYTES
from .patches import PATCHED_KINDS, is_data, patch_of

# Smaller units are pickled faster than they are looked through.
WORTH_BYTES = 32 * 1024
# Numbers and texts that are held until the next cell ends, should the unit be gone before.
HELD_BYTES = 128 * 1024 * 1024
# All witnesses together may hold this share of the free memory while a cell runs.
HELD_SHARE = 1 / 10
# About what a number or a text takes, apart from its characters.
LEAF_BYTES = 32
TEXTS = frozenset((str, bytes))
NUMBERS = frozenset((int, float))
LEAF = 'leaf'
LEAVES = (
    int, float, complex, bool, str, bytes, range, types.CodeType, types.ModuleType, type(None),
    type(...), type(NotImplemented),
)
# Shared between units as dates and numbers are, but not unchanging.
CHANGEABLE = (enum.Enum, logging.Logger)
FUNCTION_PARTS = attrgetter(
    '__code__', '__closure__', '__defaults__', '__kwdefaults__', '__dict__', '__name__',
    '__qualname__', '__doc__', '__module__',
    # Asking for the annotations would compute them.
    '__annotate__' if sys.version_info >= (3, 14) else '__annotations__',
)
# Kind → function that gives the parts of an object.
PARTS = {
    'function': FUNCTION_PARTS,
    'method': attrgetter('__func__', '__self__'),
    'cell': attrgetter('cell_contents', '__class__'),
}
ATTRIBUTES = attrgetter('__dict__')
# Lists and sets of so many numbers and texts are compared as memory, without a look at each.
MANY = 1000
# Objects that are looked at together.
PIECE = 1000
# The budget cost, in pickled bytes, of inspecting an object the first time and each later time.
FIRST_LOOK_BYTES = 100
LOOK_BYTES = 10


class Unsuitable(Exception):
    """The unit has objects that may change in ways that nobody sees from outside."""


class Kinds(dict):
    """type → how its objects are looked at; raises Unsuitable."""

    def __init__(self, run):
        super().__init__(dict.fromkeys(LEAVES, LEAF))
        self.update(dict.fromkeys((tuple, set, frozenset, collections.deque), 'sized'))
        self.update({list: 'list', dict: 'dict', types.FunctionType: 'function',
                     types.CellType: 'cell', types.MethodType: 'method'})
        self.run = run

    def __missing__(self, cls):
        if issubclass(cls, type):
            self[cls] = LEAF
            return LEAF
        if self.run.handler_of(cls) is share_freely and not issubclass(cls, CHANGEABLE):
            self[cls] = LEAF
            return LEAF
        handler = self.run.handler_of(cls)
        is_plain = (
            cls.__basicsize__ == Plain.__basicsize__ and cls.__itemsize__ == 0
            and cls not in copyreg.dispatch_table
            and cls.__reduce_ex__ is object.__reduce_ex__ and cls.__reduce__ is object.__reduce__
            and getattr(cls, '__getstate__', None) is getattr(object, '__getstate__', None)
            and not hasattr(cls, '__getnewargs__') and not hasattr(cls, '__getnewargs_ex__')
            and all(not {'__slots__', '__getattribute__'} & vars(base).keys()
                    for base in cls.__mro__[:-1])
            and getattr(handler, 'wraps', handler) is None
        )
        if not is_plain:
            raise Unsuitable(cls)
        self[cls] = 'object'
        return 'object'


class Piece:
    """What some objects of one kind held."""

    __slots__ = (
        'kind', 'in_order', 'types', 'content', 'picks', 'picked', 'leaves', 'values', 'places')

    def __init__(self, kind, group, memo):
        self.kind = kind
        self.in_order = kind in ('object', 'dict') and self.are_in_order(group)
        self.types = addresses(list(map(type, group)))
        # (kind, mask) of what is met here for the first time, and its addresses
        self.picks = []
        self.picked = 0
        self.leaves = []
        # `hash_of_values` of the texts and numbers, once they are no longer among the leaves
        self.values = None
        # of the objects in the pickle
        self.places = array.array('i', map(memo.index_of, group))

    def are_in_order(self, group):
        """Whether the collector finds the values of these dicts in their order; it is faster."""
        group = self.dicts_of(group)
        values = list(itertools.chain.from_iterable(map(dict.values, group)))
        return addresses(values) == addresses(gc.get_referents(*group))

    def dicts_of(self, group):
        return list(map(ATTRIBUTES, group)) if self.kind == 'object' else group

    def held_by(self, group):
        """(all that the objects hold, a hash that tells their state)."""
        kind, sizes = self.kind, ()
        if kind == 'names':
            held = group
        elif kind == 'flat':
            return [], hash(tuple(map(member_addresses, group)))
        elif kind in PARTS:
            held = list(itertools.chain.from_iterable(map(PARTS[kind], group)))
        else:
            group = self.dicts_of(group)
            sizes = tuple(map(len, group))
            if kind in ('list', 'sized'):
                held = gc.get_referents(*group)
            else:
                held = list(itertools.chain.from_iterable(group))
                held += gc.get_referents(*group) if self.in_order else (
                    itertools.chain.from_iterable(map(dict.values, group)))
        return held, hash((addresses(held), sizes))

    def release_values(self) -> None:
        if self.values is None:
            self.values = hash_of_values(self.leaves)
            released = TEXTS | NUMBERS
            self.leaves = [each for each in self.leaves if type(each) not in released]

    def has_other_values(self, group: list, held: list) -> bool:
        """Whether other texts or numbers have taken the addresses of the released ones."""
        members = itertools.chain.from_iterable(group) if self.kind == 'flat' else held
        return self.values is not None and self.values != hash_of_values(members)

    def pick(self, held):
        """(kind, objects) of what is met here for the first time."""
        return [(kind, list(itertools.compress(held, mask))) for kind, mask in self.picks]

    def take_change(self, group):
        """What the objects hold now, if that can be in a patch; None otherwise."""
        if self.kind not in PATCHED_KINDS:
            return None
        self.in_order = self.kind != 'list' and self.are_in_order(group)
        held, self.content = self.held_by(group)
        self.leaves, self.values = list(filter(is_data, held)), None
        # What leads to other objects must lead to the same ones, from the same place.
        if any(len(mask) != len(held) for _, mask in self.picks):
            return None
        return held if hash_of(self.pick(held)) == self.picked else None


def hash_of(picked):
    return hash(tuple([addresses(objects) for _, objects in picked]))


def hash_of_values(members: Iterable[Any]) -> int:
    """Of the texts and numbers among these, in their order. `hash` takes 0.0 for -0.0."""
    kinds = TEXTS | NUMBERS
    rest, hashes = (each for each in members if type(each) in kinds), []
    while some := list(itertools.islice(rest, PIECE)):
        texts = tuple([each for each in some if type(each) in TEXTS])
        numbers = [each for each in some if type(each) in NUMBERS]
        hashes.append((hash(texts), hash(marshal.dumps(numbers, 2)), hash(tuple(map(type, some)))))
    return hash(tuple(hashes))


def pieces_of(groups):
    for kind, group in groups.items():
        for at in range(0, len(group), PIECE):
            yield kind, group[at:at + PIECE]


def text_bytes(held):
    """About how much memory is kept with these, if some of them are texts."""
    BUDGET.check()
    if TEXTS.isdisjoint(map(type, held)):
        return 0
    return sum(len(each) for each in held if type(each) in TEXTS)


class Builder:
    """Goes through a unit for the first time."""

    def __init__(self, run):
        self.run = run
        self.kinds = Kinds(run)
        self.seen = set()
        # ids of the dicts that belong to an object
        self.owned = set()
        self.classes = {}

    def choose(self, piece, held):
        """Sets what is met for the first time, and the numbers and texts."""
        found = list(map(self.kinds.__getitem__, map(type, held)))
        piece.leaves = [each for kind, each in zip(found, held) if kind is LEAF]
        self.let_go_of_classes(piece)
        if set(found) <= {LEAF}:
            return
        masks, objects, seen, owned = {}, [], self.seen, self.owned
        for at, (kind, each) in enumerate(zip(found, held)):
            if kind is LEAF:
                continue
            key = id(each)
            if key in seen:
                if key in owned:
                    raise Unsuitable(each)
                continue
            seen.add(key)
            if len(seen) % PIECE == 0:
                BUDGET.spend_on_objects(PIECE * FIRST_LOOK_BYTES)
            if kind == 'object':
                objects.append(each)
            else:
                kind = self.kind_of(piece, kind, each)
            if kind not in masks:
                masks[kind] = bytearray(len(held))
            masks[kind][at] = 1
        self.own(objects)
        piece.picks = [(kind, bytes(mask)) for kind, mask in masks.items()]

    def kind_of(self, piece, kind, each):
        if kind == 'function' and each.__globals__ is not self.run.user_ns:
            raise Unsuitable(each)
        if kind == 'dict' and piece.kind == 'function':
            self.owned.add(id(each))
            return 'owned'
        if kind in ('list', 'sized') and self.is_flat(each):
            return 'flat'
        return kind

    def own(self, objects):
        """Notes the dicts that pickles have inside their owners: nothing else may lead to them."""
        dicts = set(map(id, map(ATTRIBUTES, objects)))
        if len(dicts) < len(objects) or not self.seen.isdisjoint(dicts):
            raise Unsuitable('the attributes of an object')
        self.seen |= dicts
        self.owned |= dicts

    def is_flat(self, whole):
        """Whether this is a long list or set of nothing but numbers and texts."""
        if type(whole) not in (list, set, frozenset) or len(whole) < MANY:
            return False
        return set(map(self.kinds.__getitem__, map(type, whole))) == {LEAF}

    def let_go_of_classes(self, piece):
        """Classes are no more than what else is known by its address."""
        classes = [each for each in set(map(type, piece.leaves)) if issubclass(each, type)]
        if classes:
            self.classes.update((id(each), each) for each in piece.leaves if isinstance(each, type))
            piece.leaves = [each for each in piece.leaves if not isinstance(each, type)]


class Look:
    """What a Witness saw: the changeable objects in lists, and a patch, b'' when all is as it was.
    """

    __slots__ = ('objects', 'patch')

    def __init__(self, objects, patch):
        self.objects = objects
        self.patch = patch


class Witness:
    """What a unit consisted of, level by level."""

    def __init__(self, run, values, memo):
        """`memo` is the memo of the unit's pickle. Raises Unsuitable and PutOff."""
        builder = Builder(run)
        self.levels = []
        groups = {'names': list(values)}
        while groups:
            level, later = [], {}
            for kind, group in pieces_of(groups):
                BUDGET.check()
                piece = Piece(kind, group, memo)
                held, piece.content = piece.held_by(group)
                builder.choose(piece, held)
                if kind == 'flat':
                    piece.leaves = list(itertools.chain.from_iterable(group))
                picked = piece.pick(held)
                piece.picked = hash_of(picked)
                for kind, objects in picked:
                    later.setdefault(kind, []).extend(objects)
                level.append(piece)
            self.levels.append(level)
            groups = later
        pieces = [piece for level in self.levels for piece in level]
        texts = sum(text_bytes(piece.leaves) for piece in pieces)
        if texts > HELD_BYTES:
            raise Unsuitable('too large')
        self.held_bytes = texts + LEAF_BYTES * sum(len(piece.leaves) for piece in pieces)
        classes = [each for each in builder.kinds if each.__flags__ & (1 << 9)]
        classes += builder.classes.values()
        self.classes = [weakref.ref(each) for each in {id(each): each for each in classes}.values()]
        # Pieces that are others than in the pickle.
        self.changed = set()
        # Whether `look` has found changes that are not saved yet, as after a postponed capture.
        self.has_news = False
        # Whether `look` has failed. The pieces may then describe a state that was never saved.
        self.has_failed = False
        self.objects = len(builder.seen)

    @property
    def is_outdated(self) -> bool:
        return self.has_news or self.has_failed

    def look(self, values):
        """A Look, None when the unit has to be pickled again."""
        if self.has_failed or any(each() is None for each in self.classes):
            return None
        BUDGET.spend_on_objects(self.objects * LOOK_BYTES)
        try:
            look = self.look_through(values)
        except Exception:
            # An empty cell, or a function whose annotations cannot be told.
            look = None
        if look is None:
            BUDGET.raise_if_over()
            self.has_failed = True
        return look

    def look_through(self, values):
        groups, all_pieces = {'names': list(values)}, []
        for level in self.levels:
            later = {}
            for piece, (_, group) in zip(level, pieces_of(groups)):
                BUDGET.check()
                if addresses(list(map(type, group))) != piece.types:
                    return None
                held, content = piece.held_by(group)
                if content != piece.content or piece.has_other_values(group, held):
                    held = piece.take_change(group)
                    if held is None:
                        return None
                    self.has_news = True
                    self.changed.add(piece)
                for kind, objects in piece.pick(held):
                    later.setdefault(kind, []).extend(objects)
                all_pieces.append((piece, group))
            groups = later
        patch = patch_of(self.changed, all_pieces) if self.has_news else b''
        return Look([group for _, group in all_pieces], patch)


def find_witness(run, values, nbytes, memo):
    """A Witness of a unit that was pickled just now; None where it would not help."""
    if nbytes < WORTH_BYTES:
        return None
    if any(is_made for _, is_made in MADE_BY_HAND.values()):
        # A module is a leaf here, and one that a cell made may change.
        return None
    try:
        return Witness(run, values, memo())
    except Exception:
        BUDGET.raise_if_over()
        return None


def release_values_if_short(records: Iterable[Any]) -> None:
    """Makes the witnesses of these UnitRecords let go of texts and numbers, if memory is short.

    After `rows = None`, a witness keeps the texts of `rows` until the cell ends. A cell that then
    reads new rows would need twice the memory that it needs in plain Jupyter.
    """
    witnesses = [record.witness for record in records if record.witness]
    held_bytes = sum(witness.held_bytes for witness in witnesses)
    if held_bytes < MEMORY_CHECK_BYTES or held_bytes <= HELD_SHARE * host_room():
        return
    for witness in witnesses:
        for piece in itertools.chain.from_iterable(witness.levels):
            piece.release_values()
