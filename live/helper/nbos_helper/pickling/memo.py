"""The objects that a pickler has met.

Copying a memo of millions of objects takes several times as long as pickling them, and cannot be
interrupted. So a large memo is read in parts, from the pickler's own table.
"""

from __future__ import annotations

import itertools
from collections.abc import Collection, Iterator
from typing import Any

from ..budget import BUDGET
from ..internals import memo_table

# A memo whose hash table has fewer slots is copied.
LARGE_MEMO = 32_768
SLOTS_A_PART = 32_768


class Memo:
    """Valid until the pickler pickles again."""

    def __init__(self, pickler: Any) -> None:
        own = pickler.memo
        self.table = None if isinstance(own, dict) else memo_table(pickler, LARGE_MEMO)
        # id -> (index in the pickle, object); empty if there is a table
        self.copy: dict[int, tuple[int, Any]] = (
            {} if self.table else own if isinstance(own, dict) else own.copy())

    def ids(self) -> Iterator[Collection[int]]:
        if self.table is None:
            yield self.copy.keys()
            return
        for start in range(0, self.table.slots, SLOTS_A_PART):
            BUDGET.check()
            yield self.table.ids(start, start + SLOTS_A_PART)

    def objects(self) -> Iterator[list]:
        for ids in self.ids():
            yield self.objects_of(ids)

    def among(self, keys: set[int]) -> Iterator[tuple[int, Any]]:
        """(id, object) for those of `keys` that the pickler has met."""
        for ids in self.ids():
            found = keys.intersection(ids)
            yield from zip(found, self.objects_of(found))

    def objects_of(self, ids: Collection[int]) -> list:
        return self.table.objects(ids) if self.table else [self.copy[key][1] for key in ids]

    def of_types(self, types: Collection[type]) -> Iterator[tuple[int, Any]]:
        """(index in the pickle, object) for the objects of exactly these types."""
        # By id, because a metaclass can define how its classes are hashed and compared.
        is_wanted = set(map(id, types)).__contains__
        for objects in self.objects():
            for obj in itertools.compress(objects, map(is_wanted, map(id, map(type, objects)))):
                yield self.index_of(obj), obj

    def index_of(self, obj: object) -> int:
        """-1 for an object that the pickler has not met."""
        return self.table.index_of(id(obj)) if self.table else self.copy.get(id(obj), (-1,))[0]
