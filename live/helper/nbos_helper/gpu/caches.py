"""The GPU memory that libraries keep for later allocations, and can give back at no loss."""

from __future__ import annotations

import contextlib

from ..naming import loaded
from .cards import CARDS, torch_cuda
from .tracebacks import LAST_TRACEBACK


def cached_bytes() -> int:
    """What `empty_caches` would free. This makes no call that blocks in a parked process."""
    cached = 0
    if CARDS.has_started and CARDS.is_metered and not CARDS.is_parked:
        with contextlib.suppress(Exception):
            if torch_cuda() is not None:
                stats = torch_cuda().memory_stats_as_nested_dict(0)
                # A free block cannot be returned while its segment also holds a tensor.
                reserved, active, split = (
                    stats[f'{name}_bytes']['all']['current']
                    for name in ('reserved', 'active', 'inactive_split'))
                cached += reserved - active - split + LAST_TRACEBACK.held_bytes
            cupy = loaded('cupy')
            if cupy is not None:
                cached += cupy.get_default_memory_pool().free_bytes()
    return cached


def empty_caches(for_whom: str = 'another notebook') -> None:
    with contextlib.suppress(Exception):
        LAST_TRACEBACK.release(for_whom)
    with contextlib.suppress(Exception):
        if torch_cuda() is not None:
            torch_cuda().empty_cache()
        cupy = loaded('cupy')
        if cupy is not None:
            cupy.get_default_memory_pool().free_all_blocks()


def handle_trim(content: dict) -> dict:
    with CARDS.lock:
        if CARDS.has_started and not CARDS.is_parked:
            empty_caches()
            CARDS.synchronize()
    return {'usedMb': CARDS.used_bytes >> 20}
