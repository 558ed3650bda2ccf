"""What changed in a large unit, so that it need not travel whole.

A patch has the present content of a few objects. These, and others that they refer to, are named by
their place in the pickle that the unit was before.
"""

import io
import pickle
import sys

from ..pickling.shared_nans import nan_owner

# Kinds of witness.py whose objects can be filled anew.
PATCHED_KINDS = ('object', 'list', 'dict')
DATA = frozenset((int, float, complex, bool, str, bytes, type(None)))
# What the objects of a patch may hold; with more the whole unit is as good.
MOST_HELD = 50_000


class Unpatchable(Exception):
    """The unit has something new, which other names may share, or too much has changed."""


def is_data(value):
    """Whether nothing about a value can change."""
    return type(value) in DATA or (type(value) is tuple and DATA.issuperset(map(type, value)))


def content_of(obj):
    """(keys, values) of a dict or of an object's attributes, (None, items) of a list."""
    if type(obj) is list:
        return None, tuple(obj)
    attributes = obj if type(obj) is dict else obj.__dict__
    if not all(map(is_data, attributes)) or hasattr(type(obj), '__setstate__'):
        raise Unpatchable(type(obj))
    return tuple(attributes), tuple(attributes.values())


def patch_of(changed, pieces):
    """`changed` are some of `pieces`: (Piece of witness.py, its objects). Raises Unpatchable."""
    entries = [
        (place, *content_of(obj)) for piece, group in pieces if piece in changed
        for place, obj in zip(piece.places, group)
    ]
    if sum(len(values) for _, _, values in entries) > MOST_HELD:
        raise Unpatchable('too much')
    wanted = {id(each) for _, _, values in entries for each in values if not is_data(each)}
    places = places_of(wanted, changed, pieces)
    if len(places) < len(wanted) or -1 in places.values() or any(at == -1 for at, _, _ in entries):
        raise Unpatchable('not in the pickle')
    file = io.BytesIO()
    PatchPickler(file, places).dump(entries)
    return file.getvalue()


def places_of(wanted, changed, pieces):
    """id → place. Objects refer mostly to those near them, so the search begins there."""
    at = [number for number, (piece, _) in enumerate(pieces) if piece in changed]
    order = sorted(range(len(pieces)), key=lambda number: min(abs(number - each) for each in at))
    places = {}
    for piece, group in (pieces[number] for number in order):
        if len(places) == len(wanted):
            break
        if not wanted.isdisjoint(map(id, group)):
            places.update(
                (id(obj), place) for place, obj in zip(piece.places, group) if id(obj) in wanted)
    return places


class PatchPickler(pickle.Pickler):
    def __init__(self, file, places):
        super().__init__(file, 5)
        self.places = places

    def persistent_id(self, obj):
        if nan_owner(obj):
            raise Unpatchable('a shared NaN')
        return self.places.get(id(obj))


class PatchUnpickler(pickle.Unpickler):
    def __init__(self, file, objects):
        super().__init__(file)
        self.persistent_load = objects.__getitem__


def apply_patch(patch, objects):
    """`objects`: place → object, of the pickle that was loaded just now."""
    for place, keys, values in PatchUnpickler(io.BytesIO(patch), objects).load():
        target = objects[place]
        if type(target) is list:
            target[:] = values
            continue
        attributes = target if type(target) is dict else target.__dict__
        attributes.clear()
        # As pickles have them: else the next one would differ.
        attributes.update(
            (sys.intern(key) if type(key) is str else key, value)
            for key, value in zip(keys, values))
