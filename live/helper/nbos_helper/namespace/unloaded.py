"""Saved units that this process has not loaded, because loading failed or needs a GPU.

Such a unit stays saved, and its variables hold placeholders. When the user assigns or deletes one
of them, the unit is saved again as a *remainder*: the same pickle, with the names that still count.
"""

from __future__ import annotations

import base64
import pickle
from collections.abc import Callable
from typing import Any, NamedTuple

from ..kernel import INLINE_BYTES
from ..support import PLACES
from ..wire import Absent, Placeholder, is_blank

# A skeleton with a `Part`. Its first buffer is the skeleton of the whole unit.
REMAINDER_FORMAT = 4
# Places whose values are dicts of dicts. Deeper dicts are values, and load whole or not at all.
NESTED_PLACES: set[str] = set()
# Added to a place's name in a remainder, because another unit has the place's other entries.
NOT_LOADED = ' (not loaded)'


class Part(NamedTuple):
    """The names and place entries of a saved unit that are still valid."""

    names: list[str]
    # place → the positions of its valid entries, or None if all are valid
    entries: dict[str, list[int] | None]


def remainder_skeleton(part: Part) -> bytes:
    return pickle.dumps({'v': REMAINDER_FORMAT, **part._asdict()}, 5)


def flattened(place: str, value: dict) -> list[tuple[tuple, Any]]:
    """The entries of a place in their saved order, each with the keys that lead to it."""
    if place not in NESTED_PLACES:
        return [((key,), each) for key, each in value.items()]
    return [((address, key), each) for address, table in value.items()
            for key, each in (table or {}).items()]


def with_entries(value: dict, entries: list[tuple[tuple, Any]]) -> dict:
    """A copy of a place's value, with these entries of `flattened` set."""
    result = dict(value)
    for keys, each in entries:
        result[keys[0]] = each if len(keys) == 1 else {**result.get(keys[0], {}), keys[1]: each}
    return result


def value_of(user_ns: dict, name: str) -> Any:
    if name.startswith('Out['):
        return user_ns.get('Out', {}).get(int(name[4:-1]))
    return user_ns.get(name)


def unwrapped(unit: dict, read_blob: Callable) -> tuple[dict, Any]:
    """The whole unit behind a remainder, with the remainder's `part`, and its skeleton."""
    while True:
        outer = pickle.loads(read_blob(unit['skeleton']))
        if outer['v'] != REMAINDER_FORMAT:
            return unit, outer
        skeleton, *buffers = unit['buffers']
        part = unit.get('part') or Part(outer['names'], outer['entries'])
        unit = {**unit, 'skeleton': skeleton, 'buffers': buffers, 'part': part}


def kept_blob(blob: dict, read_blob: Callable) -> dict:
    """A small blob may have come as a temporary file, to keep the agent's message small."""
    if 'inline' in blob or blob['bytes'] > INLINE_BYTES:
        return blob
    return {**blob, 'inline': base64.b64encode(read_blob(blob)).decode()}


class Unloaded:
    """The names and place entries of one unit that this process has yet to load."""

    def __init__(self, unit: dict, message: str, error: BaseException | None = None) -> None:
        self.unit = unit
        self.message = message
        # None if the unit waits for a GPU, or if the agent has found that it crashes or hangs.
        self.error = error
        self.placeholders: dict[str, Placeholder] = {}
        # place → position → the keys of an entry. None stands for all entries, with unknown keys.
        self.entries: dict[str, dict[int, tuple] | None] = {}
        # (place, position) → the value that stands in for an unloaded entry, such as an object that
        # importing a module has created
        self.stand_ins: dict[tuple[str, int], Any] = {}
        # Whether the unit has lost names or entries since its last save, and needs a new remainder.
        self.has_shrunk = False
        # Whether this process has saved the remainder. The agent then treats the unit as loaded.
        self.is_resaved = False

    def names(self) -> list[str]:
        return [*self.placeholders, *(place + NOT_LOADED for place in self.entries)]

    def is_remainder(self) -> bool:
        return 'part' in self.unit

    def labels(self, place: str) -> list[str]:
        """The waiting entries of a place with nested tables, such as `torch.Tensor.show`."""
        keys = (self.entries[place] or {}).values() if place in NESTED_PLACES else ()
        return ['.'.join((*address, str(key))) for address, key in keys]

    def part(self) -> Part:
        entries = {place: keys and list(keys) for place, keys in self.entries.items()}
        return Part(list(self.placeholders), entries)

    def present(self, place: str) -> dict[int, Any]:
        """This process's current values for the unloaded entries of `place`, by position."""
        keys = self.entries[place] or {}
        live = dict(flattened(place, PLACES[place].take())) if keys else {}
        found = {at: live.get(each, Absent) for at, each in keys.items()}
        return {at: each for at, each in found.items() if each is not Absent and not is_blank(each)}

    def accept_stand_ins(self) -> None:
        """Call after a load or an import, so that its values do not count as user assignments."""
        for place in self.entries:
            for at, value in self.present(place).items():
                self.stand_ins.setdefault((place, at), value)

    def give_up_assigned(self, user_ns: dict) -> None:
        before = self.part()
        self.placeholders = {name: each for name, each in self.placeholders.items()
                             if value_of(user_ns, name) is each}
        for place, keys in list(self.entries.items()):
            for at, value in self.present(place).items():
                if self.stand_ins.get((place, at), Absent) is not value:
                    del keys[at]
            if keys == {}:
                del self.entries[place]
        self.has_shrunk |= self.part() != before

    def remainder(self, version: int, write_blob: Callable) -> dict:
        """Writes the remainder's blobs, and returns the remainder as a unit for a delta."""
        skeleton = remainder_skeleton(self.part())
        buffers = [write_blob(base64.b64decode(blob['inline']), blob['hash']) if 'inline' in blob
                   else {key: blob[key] for key in ('hash', 'bytes', 'mac')}
                   for blob in (self.unit['skeleton'], *self.unit['buffers'])]
        return {
            'id': self.unit['id'], 'version': version, 'names': self.names(),
            'kind': 'names' if self.names() else 'definition',
            'skeleton': write_blob(skeleton), 'buffers': buffers,
        }
