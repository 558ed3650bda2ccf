"""Whether a thread of this parked process waits inside NVIDIA's driver library."""

from __future__ import annotations

import array
import threading

from .checkpointer import read

# The top of a waiting thread's stack: the C library's frames, and their caller's return address.
STACK_BYTES = 512


def is_blocked() -> bool:
    """A stale address on a stack can make this true by mistake, which only costs a lease."""
    # The driver's own threads always wait in it, and Python does not list them.
    others = [each for each in threading.enumerate() if each is not threading.current_thread()]
    return waits_in_driver(others, in_doubt=True)


def waits_in_driver(threads: list[threading.Thread], in_doubt: bool) -> bool:
    maps = read('/proc/self/maps').splitlines()
    lines = [line.split() for line in maps if b'/libcuda.so' in line]
    code = [range(*(int(end, 16) for end in span.split(b'-')))
            for span, rights, *_ in lines if b'x' in rights]
    try:
        return any(word in span for each in threads for word in stack_top(each.native_id)
                   for span in code)
    except OSError:
        return in_doubt


def stack_top(thread: int | None) -> list[int]:
    """The program counter and the top of the stack; nothing for a thread that is not waiting."""
    fields = read(f'/proc/self/task/{thread}/syscall').split()
    if not fields and thread == threading.main_thread().native_id:
        raise OSError('this Linux does not show where a thread waits')
    if len(fields) < 3:
        return []
    with open('/proc/self/mem', 'rb', buffering=0) as memory:
        memory.seek(int(fields[-2], 16))
        return [int(fields[-1], 16), *array.array('L', memory.read(STACK_BYTES))]
