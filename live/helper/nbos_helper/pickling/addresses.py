"""Finds addresses of this process in saved values, such as the results of `id()` and `hash()`.

Libraries keep ids too, for example Matplotlib's transforms, and renew them when they are loaded.
So values are searched only once the user's own code has named `id` or `hash`.
"""

from __future__ import annotations

import bisect
import itertools
import re
from collections.abc import Iterable, Iterator
from typing import Any

HOLDS_ID = 'the id() or hash() of an object, which differs in a new process'
NAMES_ID = re.compile(r'(?<![\w.])(?:id|hash)\(|[(=]\s*(?:id|hash)\s*[,)]')
# The opcode LONG1 with five or six bytes.
LONG = re.compile(rb'\x8a(?:\x05(.{5})|\x06(.{6}))', re.DOTALL)
DECIMAL = re.compile(rb'[1-9]\d{11,14}(?!\d)')
# The default `repr` has an address after " at ", and identifies nothing.
HEXADECIMAL = re.compile(rb'(?<! at )0x([0-9a-f]{10,12})')
ALIGNMENT = 8
# An object that is hashed by identity has its address divided by this as its hash.
HASH_DIVISOR = 16
# Smaller integers are ordinary numbers, even if a program that is not relocatable lies there.
MIN_ADDRESS = 1 << 32
# Without /proc, an integer counts if it is this near to the address of a new object.
NEAR_BYTES = 1 << 34


class Named:
    """What the user's own code has named, of the things that differ in every process."""

    id = False
    total_changes = False


def note_source(source: str) -> None:
    Named.id = Named.id or bool(NAMES_ID.search(source))
    Named.total_changes |= '.total_changes' in source


def heap_bounds() -> list[int]:
    """The start and the end of each range of private, writable memory, in ascending order."""
    try:
        with open('/proc/self/maps') as file:
            ranges = [fields[0] for fields in map(str.split, file) if fields[1] == 'rw-p']
    except OSError:
        return [id(object()) - NEAR_BYTES, id(object()) + NEAR_BYTES]
    return [int(bound, 16) for each in ranges for bound in each.split('-')]


def is_any_address(numbers: Iterable[int]) -> bool:
    bounds: list[int] = []
    for number in filter(MIN_ADDRESS.__le__, numbers):
        bounds = bounds or heap_bounds()
        for address in (number, number * HASH_DIVISOR):
            if address % ALIGNMENT == 0 and bisect.bisect_right(bounds, address) % 2:
                return True
    return False


def numbers_in(pickled: bytes) -> Iterator[int]:
    return itertools.chain(
        (int.from_bytes(found[1] or found[2], 'little') for found in LONG.finditer(pickled)),
        (int(found[0]) for found in DECIMAL.finditer(pickled)),
        (int(found[1], 16) for found in HEXADECIMAL.finditer(pickled)))


def has_address(pickled: bytes) -> bool:
    return Named.id and is_any_address(numbers_in(pickled))


def is_array_of_addresses(array: Any) -> bool:
    """Looks at the largest item only. Takes a plain NumPy array."""
    if not Named.id or array.dtype.kind not in 'iu' or array.itemsize != 8:
        return False
    return array.size > 0 and is_any_address([int(array.max())])
