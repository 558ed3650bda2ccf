"""Gives dicts a version on CPython 3.14, which no longer counts their changes itself.

CPython calls a dict's watcher in the middle of each change. A callback in Python would be unsafe
there: it could switch threads, run signal handlers or the garbage collector, meet a pending
exception, or outlive its module. So the callback is four machine instructions that do what 3.13
did. It calls nothing, and its page is never unmapped, so forks and finalization need no care.
"""

from __future__ import annotations

import ctypes
import mmap
import os
import sys
from collections.abc import Callable

from .buffers.maps import LIBC

# int callback(event, dict, key, value) { dict->_ma_watcher_tag += 1 << 12; return 0; }
# In a build with the GIL, 3.14 uses only the tag's lowest 12 bits (cpython/dictobject.h).
CALLBACK = bytes.fromhex(
    'f3 0f 1e fa'  # endbr64
    '48 81 46 18 00 10 00 00'  # add qword [rsi + 24], 0x1000
    '31 c0'  # xor eax, eax
    'c3'  # ret
)
MAP_FAILED = ctypes.c_void_p(-1).value


def add_watcher() -> Callable[[dict], object] | None:
    """Returns a function that makes a dict count its changes, or None where that is not possible.

    The caller must have checked that this is a 64-bit CPython with the GIL.
    """
    # Before allowing another version, check in its header that the tag's upper bits are unused.
    if sys.version_info[:2] != (3, 14) or sys.platform != 'linux' or os.uname().machine != 'x86_64':
        return None
    flags = mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS
    page = ctypes.c_void_p(LIBC.mmap(None, len(CALLBACK), mmap.PROT_WRITE, flags, -1, 0))
    if page.value == MAP_FAILED:
        return None
    ctypes.memmove(page, CALLBACK, len(CALLBACK))
    # A security policy may forbid executable memory.
    if LIBC.mprotect(page, ctypes.c_size_t(len(CALLBACK)), mmap.PROT_READ | mmap.PROT_EXEC) != 0:
        return None
    try:
        watch = ctypes.pythonapi['PyDict_Watch']
        watcher = ctypes.pythonapi['PyDict_AddWatcher'](page)
    except (AttributeError, RuntimeError):
        # The interpreter exports no C API, or all of its watchers are taken.
        return None
    return lambda entries: watch(watcher, ctypes.py_object(entries))
