"""Reads the version that CPython up to 3.13 gives a dict with each change (PEP 509)."""

from __future__ import annotations

import ctypes
import operator
import sys
from collections.abc import Iterator

# Offsets in PyDictObject, in a 64-bit build with the GIL.
VERSION_OFFSET = 24
VALUES_OFFSET = 40


def word_at(entries: dict, offset: int) -> ctypes.c_uint64:
    return ctypes.c_uint64.from_address(id(entries) + offset)


def has_versions() -> bool:
    if sys.implementation.name != 'cpython' or dict.__basicsize__ != VALUES_OFFSET + 8:
        return False
    probe = {'key': 0}
    before = word_at(probe, VERSION_OFFSET).value
    probe['key'] = 1
    return word_at(probe, VERSION_OFFSET).value != before


HAS_VERSIONS = has_versions()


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
            if HAS_VERSIONS and not word_at(entries, VALUES_OFFSET).value:
                self.words.append(word_at(entries, VERSION_OFFSET))
                self.tracked.append(at)
            else:
                self.untracked.append(at)

    def read(self) -> bytes:
        return b''.join(self.words)


def differing(before: bytes, now: bytes) -> Iterator[bool]:
    """For each tracked dict, whether its version differs between two results of `read`."""
    return map(operator.ne, memoryview(before).cast('Q'), memoryview(now).cast('Q'))
