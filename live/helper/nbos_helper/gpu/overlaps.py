"""Finds variables that share GPU memory without sharing a storage, as DLPack's views do.

Each is saved by itself, so in a new process a write through one would not reach the other.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple


class GpuRange(NamedTuple):
    start: int
    end: int
    # The id of another library's array, or 0 for a storage of PyTorch.
    array: int
    # Whether it may lie in another object's memory. PyTorch's own storages never do.
    is_borrowed: bool


def ranges_of_array(array: Any) -> list[GpuRange]:
    """Empty for an array that cannot change, such as JAX's."""
    with contextlib.suppress(Exception):
        interface = array.__cuda_array_interface__
        (start, is_read_only), shape = interface['data'], interface['shape']
        size = int(interface['typestr'][2:])
        if is_read_only or 0 in shape:
            return []
        for length in () if interface.get('strides') else shape:
            size *= length
        steps = [(length - 1) * each for length, each in zip(shape, interface.get('strides') or ())]
        return [GpuRange(start + sum(min(0, each) for each in steps),
                         start + sum(max(0, each) for each in steps) + size, id(array), True)]
    return []


def overlapping(ranges: Iterable[tuple[str, list[GpuRange]]]) -> Iterator[tuple[str, str]]:
    """Pairs of names whose ranges overlap. Equal ranges are one object, which is saved as one."""
    holders = {each: name for name, all_ranges in ranges for each in all_ranges}
    if not any(each.is_borrowed for each in holders):
        return
    furthest = None
    for each in sorted(holders, key=lambda each: (each.start, -each.end)):
        if furthest is not None and each.start < furthest.end and each[:3] != furthest[:3]:
            yield holders[each], holders[furthest]
        if furthest is None or each.end > furthest.end:
            furthest = each
