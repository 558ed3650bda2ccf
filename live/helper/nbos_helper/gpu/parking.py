"""The kernel's part in parking: checks and preparations. checkpointer.py does the parking."""

from __future__ import annotations

import os
import sys

from ..cgroups import host_room
from ..naming import loaded
from ..process_tree import MARK, descendants
from . import checkpointer
from .caches import empty_caches
from .cards import CARDS
from .checkpointer import (
    EXPORTABLE, NO_ROOM, OLD_DRIVER, has_communicator, has_exportable_memory, unsupported_use,
    uses_cuda,
)
from .torch_settings import TorchCuda

# Unlike sys.executable, this survives the removal of a package environment.
PYTHON = os.path.realpath(sys.executable)


class Parking:
    # The driver's last refusal. It would refuse again until a cell has changed something.
    refusal = ''
    # False if the host's parking trial failed to restore exportable GPU memory.
    parks_exportable = True


def identity() -> dict:
    """The facts that the agent needs to park this kernel when the helper cannot answer."""
    return {'python': PYTHON, 'pid': os.getpid(), 'mark': f'{MARK}={os.environ.get(MARK)}'}


def why_not_park() -> str:
    """'' when an idle or running process can be parked, as far as that is known without trying."""
    reason = checkpointer.why_not_park(list(filter(uses_cuda, descendants())),
                                       Parking.parks_exportable)
    if reason:
        return reason
    if not CARDS.has_started:
        return Parking.refusal
    if CARDS.driver is None or not CARDS.driver.can_checkpoint():
        return OLD_DRIVER
    # An NCCL communicator makes the checkpoint hang.
    distributed = loaded('torch.distributed')
    if distributed is not None and distributed.is_available() and distributed.is_initialized():
        return 'it has a process group'
    if has_communicator(os.getpid()):
        return 'it has an NCCL communicator'
    if unsupported := unsupported_use(os.getpid()):
        return f'it {unsupported}'
    if not Parking.parks_exportable and has_exportable_memory(os.getpid()):
        return EXPORTABLE
    return Parking.refusal


def why_not_park_now() -> str:
    """Also asks the driver, which is too slow to do after every cell."""
    CARDS.look(may_have_tried=False)
    driver = CARDS.driver if CARDS.has_started and not CARDS.is_parked else None
    if driver is not None and driver.has_managed_memory():
        Parking.refusal = 'it has managed memory'
    return why_not_park()


def measure(held_mb: int) -> dict:
    """Does not wait for the cards: that would break a CUDA graph that the cell is capturing."""
    reason = why_not_park_now()
    if not CARDS.has_started or CARDS.is_parked or CARDS.driver is None:
        used = CARDS.used_bytes
    elif CARDS.lease and held_mb:
        # Asking PyTorch would block while one of the cell's allocations waits for room.
        used = held_mb << 20
    elif (used := CARDS.own_bytes()) is None:
        used = CARDS.driver.synchronize(waits=False)[1]
    # An idle process empties its caches first, so `prepare` judges its size.
    needed = max(used, held_mb << 20) - (0 if CARDS.lease else used)
    if not reason and needed > host_room(is_parking=True):
        reason = NO_ROOM
    # The checkpointer asks for the driver's version if this process has no reason to load it.
    is_unchecked = not CARDS.has_started and any(map(uses_cuda, descendants()))
    return {'reason': reason, 'usedMb': used >> 20, 'checkWith': PYTHON if is_unchecked else None}


def prepare(is_in_cell: bool) -> dict:
    """Says which processes to park. An idle helper then makes no CUDA call until `unparked`."""
    with CARDS.lock:
        reason = why_not_park_now()
        # A checkpoint does not free a device that is open for something else, such as rendering.
        if not (reason or is_in_cell or CARDS.has_started or any(map(uses_cuda, descendants()))):
            reason = Parking.refusal = 'it holds its GPU without CUDA'
        if reason:
            return {'state': 'refused', 'reason': reason}
        if not is_in_cell:
            TorchCuda.remember()
            empty_caches()
            CARDS.synchronize()
            if CARDS.error:
                return {'state': 'failed', 'reason': CARDS.error}
            if CARDS.used_bytes > host_room(is_parking=True):
                Parking.refusal = NO_ROOM
                return {'state': 'refused', 'reason': NO_ROOM}
            CARDS.is_parked = True
            if CARDS.home:
                CARDS.end_lease()
    own = [os.getpid()]
    return {'state': 'done', 'python': PYTHON, 'roots': own + descendants(),
            'known': own if CARDS.has_started else []}


def unparked(outcome: dict) -> None:
    """The checkpointer has restored the processes, or has refused to park them."""
    CARDS.is_parked = False
    refusal = outcome.get('refusal', '')
    if outcome.get('mayBeDamaged') or not outcome['isInCell']:
        Parking.refusal = refusal
    # The process runs on, but NVIDIA does not promise that it is still intact.
    if outcome.get('mayBeDamaged'):
        CARDS.notes.append(
            f'this kernel could not free its GPU for another notebook: {refusal}. Managed memory '
            'is the usual cause. The attempt may have damaged its GPU state, so check its results.')
    CARDS.notes += (
        f'process {pid} could not use its GPU while that was lent to another notebook. A job runs '
        'on a GPU reliably only while a cell waits for it.'
        for pid, _ in outcome.get('parked', ()) if pid != os.getpid())
