"""All reading and writing of raw memory. Add nothing here that writes into the interpreter.

`IS_LAYOUT_KNOWN` is checked once, at start-up. If it is false, no function here touches the memory
of a Python object: each falls back to a slower way, or says that it cannot help.
"""

from __future__ import annotations

import array
import ctypes
import functools
import io
import pickle
import sys
from collections.abc import Callable, Collection
from typing import Any

WORD = 8
# Fields follow the header of an object, which is larger in a free-threaded build.
HEADER = object.__basicsize__
LIST_ITEMS = HEADER + WORD
DICT_VERSION, DICT_VALUES = HEADER + WORD, HEADER + 3 * WORD
SET_MASK, SET_TABLE, SET_HASH, SET_FINGER, SET_SMALL_TABLE = (
    HEADER + at * WORD for at in range(2, 7))
SET_END = SET_SMALL_TABLE + 16 * WORD
PICKLER_MEMO = HEADER
IS_FREE_THREADED = 't' in sys.abiflags


def word_at(obj: object, offset: int) -> ctypes.c_uint64:
    return ctypes.c_uint64.from_address(id(obj) + offset)


def words_of(obj: object) -> Any:
    return (ctypes.c_ssize_t * (type(obj).__basicsize__ // WORD)).from_address(id(obj))


def check_layout() -> bool:
    """Follows a pointer only after the sizes and the fields around it were as expected."""
    sizes = (list.__basicsize__, set.__basicsize__, dict.__basicsize__)
    if sys.implementation.name != 'cpython' or sys.maxsize < 2**32 or sizes != (
            LIST_ITEMS + 2 * WORD, SET_END + WORD, DICT_VALUES + WORD):
        return False
    items, members = [None] * 3, {5}
    length, start, capacity = words_of(items)[HEADER // WORD:]
    table = words_of(members)[SET_SMALL_TABLE // WORD:]
    return (
        length == 3 <= capacity <= 8
        and read_bytes(start, 3 * WORD) == id(None).to_bytes(WORD, sys.byteorder) * 3
        and word_at(members, SET_MASK).value == 7
        and word_at(members, SET_TABLE).value == id(members) + SET_SMALL_TABLE
        and table[10:12] == [id(5), 5]
    )


def has_dict_versions() -> bool:
    """CPython up to 3.13 gives a dict a new version with each change (PEP 509)."""
    probe = {'key': 0}
    before = word_at(probe, DICT_VERSION).value
    probe['key'] = 1
    return word_at(probe, DICT_VERSION).value != before


def dict_version(entries: dict) -> ctypes.c_uint64 | None:
    """A live view of the version, valid while the dict exists. None without a reliable one."""
    # An instance's split dict keeps its version when an attribute is set (3.13).
    if not (IS_LAYOUT_KNOWN and HAS_DICT_VERSIONS) or word_at(entries, DICT_VALUES).value:
        return None
    return word_at(entries, DICT_VERSION)


def addresses(items: list) -> int:
    """A hash of the identities of the items of a list that no other thread changes."""
    if not IS_LAYOUT_KNOWN:
        return hash(tuple(map(id, items)))
    return hash(read_bytes(word_at(items, LIST_ITEMS).value, WORD * len(items))) if items else 0


def member_addresses(whole: list | set | frozenset) -> int:
    """As `addresses`, for a list or set of the user."""
    if IS_FREE_THREADED or not IS_LAYOUT_KNOWN:
        return addresses(list(whole))
    return addresses(whole) if type(whole) is list else hash(set_table(whole))


class MemoTable:
    """The memo of a C pickler, a hash table of (address, index). Valid until it pickles again."""

    def __init__(self, pickler: pickle.Pickler) -> None:
        # The pickler owns the table, and a reference to each object in it.
        self.pickler = pickler
        head = (ctypes.c_size_t * 4).from_address(word_at(pickler, PICKLER_MEMO).value)
        self.mask, self.used, self.slots, self.start = head[:]

    @functools.cached_property
    def words(self) -> memoryview:
        return memoryview(buffer_at(self.start, 2 * WORD * self.slots)).cast('B').cast('Q')

    def ids(self, start: int, end: int) -> list[int]:
        """Returns the ids of the objects in a range of slots."""
        return list(filter(None, self.words[2 * start:2 * end:2].tolist()))

    def objects(self, ids: Collection[int]) -> list:
        """`ids` must come from this table."""
        return (ctypes.py_object * len(ids)).from_buffer(array.array('Q', ids))[:] if ids else []

    def index_of(self, key: int) -> int:
        """Probes as `_PyMemoTable_Lookup` does. -1 for an absent key."""
        words, mask = self.words, self.mask
        at = perturb = key >> 3
        while found := words[2 * (at & mask)]:
            if found == key:
                return words[2 * (at & mask) + 1]
            at, perturb = (5 * at + perturb + 1) & mask, perturb >> 5
        return -1


@functools.cache
def is_memo_known() -> bool:
    """Whether the C pickler's memo has the layout that `MemoTable` expects.

    Dereferences the memo pointer only after checking that a new memo changes exactly that field.
    """
    pickler = pickle.Pickler(io.BytesIO())
    before = words_of(pickler)[:]
    pickler.memo = {}
    changed = [at * WORD for at, word in enumerate(words_of(pickler)) if word != before[at]]
    if [at for at in changed if at >= HEADER] != [PICKLER_MEMO]:
        return False
    pickler.dump([[] for _ in range(500)])
    table, expected = MemoTable(pickler), pickler.memo.copy()
    return (
        (table.used, table.slots) == (len(expected), table.mask + 1)
        and sorted(table.ids(0, table.slots)) == sorted(expected)
        and all(table.index_of(key) == index for key, (index, _) in expected.items())
    )


def memo_table(pickler: pickle.Pickler, least_slots: int) -> MemoTable | None:
    """The pickler's memo, or None if it is smaller than `least_slots` or its layout is unknown."""
    # Asking for the size is safe, and spares small states the check of the layout.
    if pickle.Pickler.__sizeof__(pickler) < least_slots * 2 * WORD:
        return None
    return MemoTable(pickler) if IS_LAYOUT_KNOWN and is_memo_known() else None


def set_table(members: set | frozenset) -> bytes | None:
    """A copy of the hash table: the address and the hash of the element in each slot."""
    if not IS_LAYOUT_KNOWN:
        return None
    mask, table = (ctypes.c_ssize_t * 2).from_address(id(members) + SET_MASK)[:]
    return read_bytes(table, 2 * WORD * (mask + 1))


def reorder_frozenset(frozen: frozenset, ordered: set) -> None:
    """Exchanges the tables of two equal sets that were just loaded."""
    if not IS_LAYOUT_KNOWN:
        return
    for start, end in ((HEADER, SET_HASH), (SET_FINGER, SET_END)):
        first, second = (read_bytes(id(each) + start, end - start) for each in (frozen, ordered))
        write_bytes(id(frozen) + start, second)
        write_bytes(id(ordered) + start, first)
    for each, former in ((frozen, ordered), (ordered, frozen)):
        table = word_at(each, SET_TABLE)
        if table.value == id(former) + SET_SMALL_TABLE:
            table.value = id(each) + SET_SMALL_TABLE


def fill_lru_cache(wrapper: Any, calls: list, hits: int, misses: int) -> None:
    """Repeats calls with a stand-in for the function. In doubt, the cache stays empty."""
    if not IS_LAYOUT_KNOWN:
        return
    # CPython has these one after the other: hits, the function, the limit, misses.
    words, function = words_of(wrapper), id(wrapper.__wrapped__)
    places = [at for at, word in enumerate(words) if word == function]
    limit = wrapper.cache_info().maxsize
    if len(places) != 1 or words[places[0] + 1] != (-1 if limit is None else limit):
        return
    at, results = places[0], []

    def give(*args: object, **named: object) -> object:
        return results.pop()

    words[at] = id(give)
    try:
        for args, named, result in calls:
            results.append(result)
            wrapper(*args, **named)
    finally:
        words[at] = function
    words[at - 1], words[at + 2] = hits, misses


def set_cursor_counts(cursor: Any, lastrowid: int | None, rowcount: int) -> None:
    """Sets read-only attributes of an SQLite cursor. Overwrites its `arraysize`."""
    require_layout('a database cursor')
    words = words_of(cursor)
    # CPython has these one after the other: arraysize, lastrowid, rowcount.
    cursor.arraysize = 0x5A5A5A
    at = next(at for at, word in enumerate(words) if word & 0xFFFFFFFF == 0x5A5A5A)
    if words[at + 1] == id(cursor.lastrowid) and words[at + 2] == cursor.rowcount:
        put_reference(words, at + 1, lastrowid)
        words[at + 2] = rowcount


def detect_types_of(connection: Any) -> int:
    """An argument of `sqlite3.connect` that no attribute shows. A marked twin shows its place."""
    mark = 0x5A5A5A
    twin = type(connection)(':memory:', detect_types=mark)
    at = next(at for at, word in enumerate(words_of(twin)) if word & 0xFFFFFFFF == mark)
    twin.close()
    return words_of(connection)[at] & 0xFFFFFFFF


def set_alias_value(alias: Any, compute: Callable | None, *value: object) -> None:
    """Completes a `type` statement that was made with the value Ellipsis."""
    require_layout('a type alias')
    # CPython has the function that computes the value, then the value or NULL.
    words = words_of(alias)
    at = list(words).index(id(Ellipsis))
    if compute is not None:
        put_reference(words, at - 1, compute)
    if value:
        put_reference(words, at, value[0])
    else:
        words[at] = 0


def put_reference(words: Any, at: int, value: object) -> None:
    """The reference that was there leaks: it is None, a small number or Ellipsis."""
    ctypes.pythonapi.Py_IncRef(ctypes.py_object(value))
    words[at] = id(value)


def require_layout(what: str) -> None:
    if not IS_LAYOUT_KNOWN:
        raise NotImplementedError(f'{what} cannot be restored in this build of Python')


class AddressView(ctypes.Structure):
    """The head of a Py_buffer, with room for the rest."""

    _fields_ = [('buf', ctypes.c_void_p), ('rest', ctypes.c_char * 128)]


def address_of_buffer(view: object) -> int:
    """The address of the memory that an object with a buffer shows."""
    head = AddressView()
    ctypes.pythonapi.PyObject_GetBuffer(ctypes.py_object(view), ctypes.byref(head), 0)
    ctypes.pythonapi.PyBuffer_Release(ctypes.byref(head))
    return head.buf


def read_bytes(address: int, nbytes: int) -> bytes:
    """Outside this file, use these three functions only on addresses that a library reports."""
    return ctypes.string_at(address, nbytes)


def write_bytes(address: int, content: bytes) -> None:
    ctypes.memmove(address, content, len(content))


def buffer_at(address: int, nbytes: int) -> Any:
    return (ctypes.c_ubyte * nbytes).from_address(address)


def struct_in_capsule(kind: Any, capsule: object, name: bytes) -> Any:
    """The C structure that a PyCapsule points to. Valid while the capsule lives."""
    prototype = ctypes.PYFUNCTYPE(ctypes.c_void_p, ctypes.py_object, ctypes.c_char_p)
    return kind.from_address(prototype(('PyCapsule_GetPointer', ctypes.pythonapi))(capsule, name))


IS_LAYOUT_KNOWN = check_layout()
HAS_DICT_VERSIONS = IS_LAYOUT_KNOWN and not IS_FREE_THREADED and has_dict_versions()
