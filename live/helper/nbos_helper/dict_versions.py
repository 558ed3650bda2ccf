"""Reads the version that CPython up to 3.13 gives a dict with each change (PEP 509)."""

from __future__ import annotations

import ctypes
import sys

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
    """The versions of some dicts. Those in `untracked` have none that can be trusted."""

    def __init__(self, dicts: tuple[dict, ...]) -> None:
        # Keeps the memory alive that `words` point into.
        self.dicts = dicts
        self.words: list[ctypes.c_uint64] = []
        self.untracked: list[dict] = []
        for entries in dicts:
            # An instance's split dict keeps its version when an attribute is set (3.13).
            if HAS_VERSIONS and not word_at(entries, VALUES_OFFSET).value:
                self.words.append(word_at(entries, VERSION_OFFSET))
            else:
                self.untracked.append(entries)

    def read(self) -> bytes:
        return b''.join(self.words)
