"""Finds integers in a pickle that are addresses of this process, such as the results of `id()`.

Libraries keep ids too, for example Matplotlib's transforms, and renew them when they are loaded.
So pickles are searched only once the user's own code has named `id`.
"""

from __future__ import annotations

import bisect
import re

HOLDS_ID = 'the id() of an object, which differs in a new process'
NAMES_ID = re.compile(r'(?<![\w.])id\(|[(=]\s*id\s*[,)]')
# The opcode LONG1 with five or six bytes, of which the first is a multiple of 8.
ALIGNED = re.escape(bytes(range(0, 256, 8)))
LONG = re.compile(rb'\x8a(?:\x05([%s].{4})|\x06([%s].{5}))' % (ALIGNED, ALIGNED), re.DOTALL)
# Without /proc, an integer counts if it is this near to the address of a new object.
NEAR_BYTES = 1 << 34


class Addresses:
    is_id_named = False


def note_source(source: str) -> None:
    Addresses.is_id_named = Addresses.is_id_named or bool(NAMES_ID.search(source))


def heap_bounds() -> list[int]:
    """The start and the end of each range of private, writable memory, in ascending order."""
    try:
        with open('/proc/self/maps') as file:
            ranges = [fields[0] for fields in map(str.split, file) if fields[1] == 'rw-p']
    except OSError:
        return [id(object()) - NEAR_BYTES, id(object()) + NEAR_BYTES]
    return [int(bound, 16) for each in ranges for bound in each.split('-')]


def has_address(pickled: bytes) -> bool:
    if not Addresses.is_id_named:
        return False
    bounds: list[int] = []
    for found in LONG.finditer(pickled):
        bounds = bounds or heap_bounds()
        if bisect.bisect_right(bounds, int.from_bytes(found[1] or found[2], 'little')) % 2:
            return True
    return False
