"""Reads the version that CPython up to 3.13 gives a dict with each change (PEP 509)."""

from __future__ import annotations

import operator
from collections.abc import Iterator
from typing import Any

from .internals import dict_version


class DictVersions:
    """The versions of some dicts. `untracked` has the indexes of those without a reliable one."""

    def __init__(self, dicts: tuple[dict, ...]) -> None:
        # Keeps the memory alive that `words` point into.
        self.dicts = dicts
        self.words: list[Any] = []
        self.tracked: list[int] = []
        self.untracked: list[int] = []
        for at, entries in enumerate(dicts):
            version = dict_version(entries)
            if version is not None:
                self.words.append(version)
                self.tracked.append(at)
            else:
                self.untracked.append(at)

    def read(self) -> bytes:
        return b''.join(self.words)


def differing(before: bytes, now: bytes) -> Iterator[bool]:
    """For each tracked dict, whether its version differs between two results of `read`."""
    return map(operator.ne, memoryview(before).cast('Q'), memoryview(now).cast('Q'))
