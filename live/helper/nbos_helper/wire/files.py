"""The part of wire/ that opens files again. It never creates, truncates or extends one."""

from __future__ import annotations

import importlib
import math
import os
import tempfile
import weakref
from typing import Any

from ..file_identity import FileIdentity, identity_at, identity_of_mapped, is_same_file
from ..problems import note_loss
from ..sandbox import Sandbox
from ..support import ON_TAKEOVER
from .placeholders import Placeholder

# Path → identity, of the files behind the units that are being loaded. Up to release 0.4.0, units
# have no identities.
SAVED_FILES: dict[str, FileIdentity] = {}
REPLACED = 'another file has taken its place'
NOT_KEPT = 'no longer exists, so what you write to it is not kept'
GOES_ON = 'grew after the last save, so writing goes on at its end'
# Restored file object → its saved position, if it was writing at the end of its file.
AT_END: weakref.WeakKeyDictionary[Any, int] = weakref.WeakKeyDictionary()
# The restored file objects that were opened with mode `w`.
WRITERS: weakref.WeakSet[Any] = weakref.WeakSet()


def is_replaced(path: str) -> bool:
    found = identity_at(path)
    return found is not None and path in SAVED_FILES and not is_same_file(SAVED_FILES[path], found)


def open_existing(path: str, mode: str) -> int:
    """A verifying process only reads, whatever mode the file object shows."""
    if Sandbox.scratch or set(mode).isdisjoint('a+'):
        return os.open(path, os.O_RDONLY)
    return os.open(path, (os.O_RDWR if '+' in mode else os.O_WRONLY) | os.O_APPEND * ('a' in mode))


def open_nameless() -> int:
    with tempfile.TemporaryFile() as file:
        return os.dup(file.fileno())


def is_write_only(mode: str) -> bool:
    return set(mode).isdisjoint('r+')


def open_again(name: Any, mode: str, again: str, place: int, options: dict) -> Any:
    """Writes to a deleted or replaced file succeed and are lost, as in the process before."""
    path = os.fsdecode(name)
    is_gone = is_replaced(path) or not os.path.exists(path)
    if is_replaced(path) and not is_write_only(mode):
        return Placeholder(f'open file {name!r}', REPLACED)
    is_nameless = is_gone and is_write_only(mode)
    if is_nameless and path not in SAVED_FILES:
        note_loss('file', path, NOT_KEPT)
    try:
        file = open(open_nameless() if is_nameless else open_existing(path, again), again,
                    **options)
        file.seek(place)
    except (OSError, ValueError) as error:
        return Placeholder(f'open file {name!r}', f'it cannot be opened on this host: {error}')
    buffer = getattr(file, 'buffer', file)
    getattr(buffer, 'raw', buffer).name = name
    if 'encoding' in options:
        file.mode = mode
    is_at_end = not is_gone and SAVED_FILES.get(path, ())[2:3] == (place,)
    if is_at_end and not set(mode).isdisjoint('wx'):
        AT_END[file] = place
    if 'w' in mode:
        WRITERS.add(file)
    return file


def skip_later_writes() -> None:
    """Seeks to the end of restored files that grew after the save, so that no data is overwritten.

    This runs at takeover, because a standby or a verifying process loads while cells still write.
    """
    for file, place in list(AT_END.items()):
        if not file.closed and file.tell() == place < os.fstat(file.fileno()).st_size:
            file.seek(0, os.SEEK_END)
            note_loss('file', os.fsdecode(file.name), GOES_ON)
    AT_END.clear()


ON_TAKEOVER.append(skip_later_writes)


def rewind_emptied() -> None:
    """Call after the import of a waiting module, which may have emptied its files again.

    A write at the saved position would fill the file with zero bytes up to there.
    """
    for file in list(WRITERS):
        if not file.closed and file.tell() > os.fstat(file.fileno()).st_size:
            file.seek(0, os.SEEK_END)


def make_memmap(filename: str, mode: str, offset: int, shape: tuple, dtype: Any, order: str) -> Any:
    """Raises if the file is missing, so that the value stays saved until the file is back."""
    numpy = importlib.import_module('numpy')
    is_short = os.path.getsize(filename) < offset + math.prod(shape) * dtype.itemsize
    if is_replaced(filename) or is_short:
        reason = REPLACED if is_replaced(filename) else 'the file has become shorter'
        if not is_replaced(filename):
            note_loss('file', filename, 'has become shorter, and is no longer mapped')
        return Placeholder(f'memory map of {filename}', reason)
    is_private = Sandbox.scratch and mode == 'r+'
    array = numpy.memmap(filename, dtype, 'c' if is_private else mode, offset, shape, order)
    array.mode = mode
    identity_of_mapped(array, filename)
    return array
