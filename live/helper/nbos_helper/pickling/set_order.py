"""The order of sets, which `enumerate(words)` shows.

A set that is filled again may have another order: where two elements want the same slot of its
table, the first to come gets it. So what a pickle would bring into another order goes along with
an order of filling that gives the right one.
"""

import itertools
import operator

from ..budget import BUDGET
from ..internals import reorder_frozenset, set_table
from ..naming import is_of_library

# An empty set as pickles have it: opcodes EMPTY_SET, MEMOIZE, MARK.
SET_IN_PICKLE = b'\x8f\x94('
# A set that cannot change: FROZENSET, MEMOIZE.
FROZENSET_IN_PICKLE = b'\x91\x94'
# Elements that an unpickler adds at a time.
BATCH = 1000
# Larger sets take too long to look at.
MOST_ELEMENTS = 200_000
UNKNOWN_ORDER = 'a set whose order may change after a move, in this build of Python'
ORDER_BY_ADDRESS = 'a set of objects whose order differs in a new process'
# The slots of a new set in CPython.
SMALL_TABLE = 8
# So many elements at once get a larger table.
LEAST_TO_GROW = 5
LINEAR_PROBES = 9
PERTURB_SHIFT = 5
REMOVED_HASH = 2**64 - 1


def is_hashed_by_address(obj: object) -> bool:
    """Such objects have another order in a set in each process. A tensor's hash is its id."""
    return obj is not None and (type(obj).__hash__ is object.__hash__ or hash(obj) == id(obj))


def orders_of_sets(memo, remarks, user_ns):
    """(set, order of filling, size of its table) for the sets of a pickler's memo that need it."""
    found = []
    for index, obj in memo.of_types((set, frozenset)):
        if 1 < len(obj) <= MOST_ELEMENTS:
            BUDGET.check()
            elements = list(obj)
            if is_hashed_by_address(elements[0]):
                # Libraries keep such sets inside their objects, and do not depend on the order.
                is_named = id(obj) in map(id, list(user_ns.values()))
                if is_named or not is_of_library(type(elements[0])):
                    remarks.append(ORDER_BY_ADDRESS)
                continue
            if is_in_order(refilled(elements), elements):
                continue
            table = set_table(obj)
            if table is None:
                remarks.append(UNKNOWN_ORDER)
                continue
            entries = memoryview(table).cast('Q')
            size = len(entries) // 2
            order, *rest = order_of_filling(obj, elements, entries)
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


def order_of_filling(obj, elements, entries):
    """(order, removed, late): in this order each element finds the slots before its own taken.

    The order begins with numbers in the place of elements that were removed: their slots stay
    taken. An element that came later to such a slot is in `late` with the number that keeps it.
    """
    size = len(entries) // 2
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
        BUDGET.check()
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
        reorder_frozenset(filled, fill_in_order(set(), order, size, removed, late))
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
