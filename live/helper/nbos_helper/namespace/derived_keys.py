"""Saves work on the dicts to which every cell adds keys: the namespace and `Out`."""

from __future__ import annotations

from collections.abc import Callable


class DerivedKeys:
    """A list made from a dict's keys. While keys are only appended, only the new ones are read."""

    def __init__(self, derive: Callable[[list], list]) -> None:
        self.derive = derive
        self.known: tuple[list, list] = ([], [])

    def of(self, entries: dict) -> list:
        keys = list(entries)
        old, derived = self.known
        new = keys[len(old):]
        del keys[len(old):]
        if keys != old:
            keys, new, derived = [], keys + new, []
        keys += new
        derived = derived + self.derive(new)
        # Any other key is an object of the user, which must not be kept alive.
        self.known = (keys, derived) if {str, int} >= set(map(type, new)) else ([], [])
        return derived
