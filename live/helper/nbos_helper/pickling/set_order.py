"""The order of sets, which `enumerate(words)` shows.

A set that is filled again may have another order: where two elements want the same slot of its
table, the first to come gets it. So what a pickle would bring into another order goes along with
an order of filling that gives the right one.
"""

import ctypes
import itertools
import operator
import sys

# An empty set as pickles have it: opcodes EMPTY_SET, MEMOIZE, MARK.
SET_IN_PICKLE = b'\x8f\x94('
# A set that cannot change: FROZENSET, MEMOIZE.
FROZENSET_IN_PICKLE = b'\x91\x94'
# Elements that an unpickler adds at a time.
BATCH = 1000
# Larger sets take too long to look at.
MOST_ELEMENTS = 200_000
# Of CPython's sets: the table's address in the object, its entries (element, hash), their search.
TABLE_OFFSET = 40
HASH_OFFSET = 48
SMALL_TABLE_OFFSET = 64
END_OFFSET = SMALL_TABLE_OFFSET + 8 * 16
SMALL_TABLE = 8
# So many elements at once get a larger table.
LEAST_TO_GROW = 5
EMPTY_BYTES = sys.getsizeof(set())
LINEAR_PROBES = 9
PERTURB_SHIFT = 5
REMOVED_HASH = 2**64 - 1


def is_layout_known():
    """A small set's table lies in the set itself, three words on."""
    probe = set()
    return ctypes.c_uint64.from_address(id(probe) + TABLE_OFFSET).value == (
        id(probe) + TABLE_OFFSET + 24)


IS_LAYOUT_KNOWN = is_layout_known()


def orders_of_sets(memo):
    """(set, order of filling, size of its table) for the sets of a pickler's memo that need it."""
    found = []
    for index, obj in memo.values() if IS_LAYOUT_KNOWN else ():
        if type(obj) in (set, frozenset) and 1 < len(obj) <= MOST_ELEMENTS:
            elements = list(obj)
            if type(elements[0]).__hash__ is object.__hash__ and elements[0] is not None:
                # Their order follows from their addresses, which are others in each process.
                continue
            if is_in_order(refilled(elements), elements):
                continue
            size = (sys.getsizeof(obj) - EMPTY_BYTES) // 16 or SMALL_TABLE
            order, *rest = order_of_filling(obj, elements, size)
            if is_in_order(fill_in_order(set(), order, size, *rest), elements):
                found.append((index, (obj, order, size, *rest)))
    # A memo has them in the order of their addresses, which temporary objects change.
    return [each for _, each in sorted(found, key=operator.itemgetter(0))]


def is_in_order(filled, elements):
    return len(filled) == len(elements) and all(map(operator.is_, filled, elements))


def refilled(elements):
    """As an unpickler makes it."""
    filled = set()
    for at in range(0, len(elements), BATCH):
        filled.update(elements[at:at + BATCH])
    return filled


def order_of_filling(obj, elements, size):
    """(order, removed, late): in this order each element finds the slots before its own taken.

    The order begins with numbers in the place of elements that were removed: their slots stay
    taken. An element that came later to such a slot is in `late` with the number that keeps it.
    """
    table = ctypes.c_uint64.from_address(id(obj) + TABLE_OFFSET).value
    entries = (ctypes.c_uint64 * (2 * size)).from_address(table)
    slots = {key: slot for slot, key in enumerate(entries[::2])}
    waiting = [(element, slots.get(id(element))) for element in elements]
    taken, removed, late = bytearray(size), [], []

    def keep(slot):
        taken[slot] = 1
        return next(n for n in itertools.count(slot, size) if n not in obj)

    for slot, key_hash in enumerate(entries[1::2]):
        if key_hash == REMOVED_HASH:
            removed.append(keep(slot))
    order = removed.copy()
    while waiting:
        later = []
        for element, slot in waiting:
            if finds(hash(element), slot, taken):
                taken[slot] = 1
                order.append(element)
            else:
                later.append((element, slot))
        if len(later) == len(waiting):
            element, slot = later.pop()
            if slot is None:
                break
            late.append((keep(slot), element))
            order.append(late[-1][0])
        waiting = later
    return order, removed, *([late] if late else [])


def finds(key_hash, slot, taken):
    """Whether an element with this hash would come to `slot`: CPython's way of looking for one."""
    mask = len(taken) - 1
    at, perturb = key_hash & mask, key_hash & (2**64 - 1)
    while slot is not None:
        probes = LINEAR_PROBES if at + LINEAR_PROBES <= mask else 0
        for each in range(at, at + probes + 1):
            if each == slot:
                return True
            if not taken[each]:
                return False
        perturb >>= PERTURB_SHIFT
        at = (at * 5 + 1 + perturb) & mask
    return False


def fill_in_order(filled, order, size, removed=(), late=()):
    """Fills a set whose table has this size from the start; growing would mix its elements."""
    if type(filled) is frozenset:
        if IS_LAYOUT_KNOWN:
            swap_tables(filled, fill_in_order(set(), order, size, removed, late))
        return filled
    filled.clear()
    at_once = min(len(order), size // 2 - 1)
    # The first go decides the size; a dict brings its elements in one.
    first = dict.fromkeys(order[:at_once])
    least = max(size // 4, LEAST_TO_GROW) if size > SMALL_TABLE else 0
    padding = [object() for _ in range(least - at_once)]
    first.update(dict.fromkeys(padding))
    filled.update(first)
    filled.update(dict.fromkeys(order[at_once:]))
    for number, element in late:
        filled.discard(number)
        filled.add(element)
    for each in (*padding, *removed):
        filled.discard(each)
    return filled


def swap_tables(one, other):
    """Exchanges the content of two sets, one of which cannot change otherwise."""
    for start, end in ((16, HASH_OFFSET), (HASH_OFFSET + 8, END_OFFSET)):
        first, second = ctypes.string_at(id(one) + start, end - start), id(other) + start
        ctypes.memmove(id(one) + start, second, end - start)
        ctypes.memmove(second, first, end - start)
    for each, former in ((one, other), (other, one)):
        table = ctypes.c_uint64.from_address(id(each) + TABLE_OFFSET)
        if table.value == id(former) + SMALL_TABLE_OFFSET:
            table.value = id(each) + SMALL_TABLE_OFFSET
