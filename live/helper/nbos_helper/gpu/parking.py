"""Moves all GPU state of the process into host memory and back, with the driver's checkpoints."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Sequence

from ..naming import loaded
from ..shell.activity import user_processes
from .cards import CARDS, host_room, torch_cuda
from .driver import NAME, OUT_OF_MEMORY
from .torch_settings import TorchCuda


class Parking:
    # The driver's last refusal. It would refuse again until a cell has changed something.
    refusal = ''


def why_not_park(
    idle_workers: Collection[int], is_exempt: Callable[[int], bool] = lambda _: False
) -> str:
    """'' when the process can be parked, as far as that can be known without trying."""
    if CARDS.driver is None or not CARDS.driver.can_checkpoint():
        return 'parking needs driver 570 or later'
    distributed = loaded('torch.distributed')
    if distributed is not None and distributed.is_available() and distributed.is_initialized():
        # An NCCL communicator makes the checkpoint hang.
        return 'it has a process group'
    for pid in user_processes(idle_workers):
        with contextlib.suppress(OSError), open(f'/proc/{pid}/maps') as file:
            if NAME.rpartition('.')[0] in file.read() and not is_exempt(pid):
                return f'its process {pid} uses CUDA'
    return Parking.refusal


def park(lock_ms: int, idle_workers: Collection[int]) -> dict:
    with CARDS.lock:
        reason = why_not_park(idle_workers)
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
        return refused(reason) if is_usable else {'state': 'failed', 'reason': reason}


def refused(reason: str) -> dict:
    Parking.refusal = reason
    return {'state': 'refused', 'reason': reason}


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
