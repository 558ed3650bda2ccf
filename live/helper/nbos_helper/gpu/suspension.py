"""Parks the process in the middle of a cell, and holds it until the agent gives its cards back.

A thread that calls CUDA in a parked process blocks, and may hold the interpreter's lock while it
does; no Python code could then restore the process. So one thread keeps that lock from before the
checkpoint until after the restore. It runs only C in between, because bytecode would hand the
lock over, and it talks to the agent through the name of a file:

    NAME            the agent wishes a suspension, and may still take that back
    NAME.parking    the helper has begun
    NAME.parked     the cards are free (NAME.held: CUDA has not started); removing it resumes
"""

from __future__ import annotations

import ctypes
import gc
import os
import sys
from collections.abc import Callable
from functools import partial
from itertools import repeat
from operator import itemgetter, methodcaller

from .cards import CARDS, OTHER_LIBRARIES, host_room, torch_cuda
from .driver import NAME, OUT_OF_MEMORY, CheckpointArguments
from .parking import checkpoint_failed, why_not_park

POLL_MICROSECONDS = 10_000
call = methodcaller('__call__')


def measure() -> dict:
    """Does not wait for the cards: that would break a CUDA graph that the cell is capturing."""
    CARDS.look(may_have_tried=False)
    if not CARDS.has_started or CARDS.driver is None:
        return {'reason': why_not_park(), 'usedMb': 0}
    cuda = torch_cuda()
    if cuda is not None and OTHER_LIBRARIES.isdisjoint(sys.modules):
        used = sum(map(cuda.memory_reserved, range(len(cuda.default_generators))))
    else:
        used = CARDS.driver.synchronize(waits=False)[1]
    reason = why_not_park()
    if not reason and used > host_room():
        reason = 'the host or the container has too little free memory'
    return {'reason': reason, 'usedMb': used >> 20}


def hold(path: str, lock_ms: int) -> dict:
    """Returns once the cell runs again, or was never stopped."""
    libc = ctypes.PyDLL(None)
    CARDS.look(may_have_tried=False)
    driver = ctypes.PyDLL(NAME) if CARDS.has_started else None
    begun = os.fsencode(path + '.parking')
    ready = os.fsencode(path + ('.held' if driver is None else '.parked'))

    def steps(*names: str) -> list[Callable[[], int]]:
        return [] if driver is None else [
            partial(getattr(driver, 'cuCheckpointProcess' + name), os.getpid(),
                    ctypes.byref(CheckpointArguments(lock_ms if name == 'Lock' else 0)))
            for name in names]

    parking = [*steps('Lock', 'Checkpoint'), partial(libc.rename, begun, ready)]
    until_refused = partial(next, filter(None, map(call, parking)), 0)
    polls = zip(map(libc.usleep, repeat(POLL_MICROSECONDS)),  # noqa: B905
                map(libc.access, repeat(ready), repeat(os.F_OK)))
    until_removed = partial(any, map(itemgetter(1), polls))
    try:
        os.rename(path, begun)
    except FileNotFoundError:
        return {'state': 'refused', 'reason': 'it was taken back'}
    # A collection would run finalizers, and those of tensors call CUDA.
    collects = gc.isenabled()
    gc.disable()
    try:
        # After a refusal the last two find the process in another state, and do no harm.
        refusal, _, *codes = list(map(call, [until_refused, until_removed,
                                             *steps('Restore', 'Unlock')]))
    finally:
        if collects:
            gc.enable()
    if CARDS.driver is not None and driver is not None and not CARDS.driver.is_running():
        code = refusal or codes[0] or codes[1]
        cause = 'out of memory' if code == OUT_OF_MEMORY else f'CUDA error {code}'
        return {'state': 'failed', 'reason': f'the driver failed ({cause})'}
    if refusal != 0:
        reason = f'the driver did not park it (CUDA error {refusal})'
        # Only a process that was locked can be unlocked, so it was the checkpoint that failed.
        if codes and codes[1] == 0 and codes[0] != 0:
            return checkpoint_failed(reason)
        return {'state': 'refused', 'reason': reason}
    return {'state': 'done'}
