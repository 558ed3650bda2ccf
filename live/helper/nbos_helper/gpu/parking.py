"""Moves all GPU state of the process into host memory and back, with the driver's checkpoints."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence

from ..naming import loaded
from ..shell.jobs import descendants
from .cards import CARDS, host_room, torch_cuda
from .driver import OUT_OF_MEMORY, uses_cuda
from .torch_settings import TorchCuda


class Parking:
    # The driver's last refusal. It would refuse again until a cell has changed something.
    refusal = ''


def why_not_park() -> str:
    """'' when an idle or running process can be parked, as far as that is known without trying."""
    for pid in filter(uses_cuda, descendants()):
        return f'its process {pid} uses CUDA'
    if not CARDS.has_started:
        return ''
    if CARDS.driver is None or not CARDS.driver.can_checkpoint():
        return 'parking needs driver 575 or later'
    # An NCCL communicator makes the checkpoint hang.
    distributed = loaded('torch.distributed')
    if distributed is not None and distributed.is_available() and distributed.is_initialized():
        return 'it has a process group'
    if has_communicator():
        return 'it has an NCCL communicator'
    return Parking.refusal


def has_communicator() -> bool:
    """`DataParallel` and JAX use NCCL without a process group. Its shared memory shows most."""
    with open('/proc/self/maps', 'rb') as file:
        return b'/dev/shm/nccl-' in file.read()


def park(lock_ms: int) -> dict:
    with CARDS.lock:
        reason = why_not_park()
        if reason or CARDS.driver is None:
            return {'state': 'refused', 'reason': reason}
        TorchCuda.remember()
        empty_caches()
        CARDS.synchronize()
        if CARDS.error:
            return {'state': 'failed', 'reason': CARDS.error}
        if CARDS.used_bytes > host_room():
            return refused('the host or the container has too little free memory')
        code = CARDS.driver.lock(lock_ms)
        if code != 0:
            return refused(f'the driver did not lock it (CUDA error {code})')
        code = CARDS.driver.checkpoint()
        CARDS.is_parked = code == 0
        if CARDS.is_parked:
            return {'state': 'done'}
        reason = f'the driver did not checkpoint it (CUDA error {code})'
        is_usable = CARDS.driver.unlock() == 0
        return checkpoint_failed(reason) if is_usable else {'state': 'failed', 'reason': reason}


def refused(reason: str) -> dict:
    Parking.refusal = reason
    return {'state': 'refused', 'reason': reason}


def checkpoint_failed(reason: str) -> dict:
    """The process runs on, but NVIDIA does not promise that it is still intact."""
    CARDS.notes.append(
        f'this kernel could not free its GPU for another notebook: {reason}. Managed memory is the '
        'usual cause. The attempt may have damaged its GPU state, so check its results.')
    return refused(reason)


def empty_caches() -> None:
    """Memory that the libraries keep for later would be parked too."""
    with contextlib.suppress(Exception):
        if torch_cuda() is not None:
            torch_cuda().empty_cache()
        cupy = loaded('cupy')
        if cupy is not None:
            cupy.get_default_memory_pool().free_all_blocks()


def restore(pairs: Sequence[Sequence[str]]) -> dict:
    with CARDS.lock:
        if not CARDS.is_parked or CARDS.driver is None:
            return {'state': 'done'}
        code = CARDS.driver.restore(pairs) or CARDS.driver.unlock()
        CARDS.is_parked = code != 0
    if code == 0:
        return {'state': 'done'}
    cause = 'out of memory' if code == OUT_OF_MEMORY else f'CUDA error {code}'
    return {'state': 'failed', 'reason': f'the driver did not restore it ({cause})'}
