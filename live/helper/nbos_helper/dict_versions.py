"""Reads the version that CPython up to 3.13 gives a dict with each change (PEP 509).

On 3.14, dict_watcher.py keeps a version in the same place.
"""

from __future__ import annotations

import ctypes
import operator
import sys
from collections.abc import Callable, Iterator

from .dict_watcher import add_watcher

# Offsets in PyDictObject, in a 64-bit build with the GIL.
VERSION_OFFSET = 24
VALUES_OFFSET = 40


def word_at(entries: dict, offset: int) -> ctypes.c_uint64:
    return ctypes.c_uint64.from_address(id(entries) + offset)


def find_tracker() -> Callable[[dict], object] | None:
    """The function after whose call a dict has a version, or None if no dict can have one."""
    if sys.implementation.name != 'cpython' or dict.__basicsize__ != VALUES_OFFSET + 8:
        return None
    track = add_watcher() or (lambda entries: None)
    probe = {'key': 0}
    track(probe)
    before = word_at(probe, VERSION_OFFSET).value
    probe['key'] = 1
    return track if word_at(probe, VERSION_OFFSET).value != before else None


TRACK = find_tracker()


class DictVersions:
    """The versions of some dicts. `untracked` has the indexes of those without a reliable one."""

    def __init__(self, dicts: tuple[dict, ...]) -> None:
        # Keeps the memory alive that `words` point into.
        self.dicts = dicts
        self.words: list[ctypes.c_uint64] = []
        self.tracked: list[int] = []
        self.untracked: list[int] = []
        for at, entries in enumerate(dicts):
            # An instance's split dict keeps its version when an attribute is set (3.13).
            if TRACK is not None and not word_at(entries, VALUES_OFFSET).value:
                TRACK(entries)
                self.words.append(word_at(entries, VERSION_OFFSET))
                self.tracked.append(at)
            else:
                self.untracked.append(at)

    def read(self) -> bytes:
        return b''.join(self.words)


def differing(before: bytes, now: bytes) -> Iterator[bool]:
    """For each tracked dict, whether its version differs between two results of `read`."""
    return map(operator.ne, memoryview(before).cast('Q'), memoryview(now).cast('Q'))
