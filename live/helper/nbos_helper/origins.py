"""Which cell has made an autograd graph or a data loader's iterator. The error at the use of such
a leftover names that cell."""

from __future__ import annotations

import bisect
import gc
import itertools
import sys
import weakref
from collections import deque
from collections.abc import Iterable
from typing import Any

from .naming import module_names

MAX_CELLS = 10_000
MAX_NAMED_CELLS = 5
# Iterators through which a variable often holds that of a loader.
WRAPPERS = frozenset(map(id, (enumerate, zip, map, itertools.islice, itertools.cycle, tuple)))
WRAPPER_DEPTH = 2
MAX_WRAPPED = 8


class Origins:
    # (the number of the first autograd node after its cell, the cell's execution count)
    graph_ends: deque[tuple[int, int]] = deque(maxlen=MAX_CELLS)
    # A loader's iterator → (the cell that made it, the batches that it had given by then)
    iterators: weakref.WeakKeyDictionary = weakref.WeakKeyDictionary()
    count = 0


def note_origins(count: int, values: Iterable[object]) -> None:
    """Call at the end of a cell, with the values of the variables that it names."""
    core = module_names(sys.modules.get('torch._C._autograd'))
    # PyTorch numbers the nodes of graphs, and tells the next number from release 2.2 on.
    end = core['_get_sequence_nr']() if '_get_sequence_nr' in core else 0
    if end > (Origins.graph_ends[-1][0] if Origins.graph_ends else 0):
        Origins.graph_ends.append((end, count))
    base = module_names(sys.modules.get('torch.utils.data.dataloader')).get('_BaseDataLoaderIter')
    found = list(values) if base else []
    for _ in range(WRAPPER_DEPTH + 1):
        for each in found:
            if issubclass(type(each), base) and each not in Origins.iterators:
                Origins.iterators[each] = count, each._num_yielded
        found = gc.get_referents(*(each for each in found if id(type(each)) in WRAPPERS
                                   and (type(each) is not tuple or len(each) <= MAX_WRAPPED)))


def cells_of_nodes(nodes: Iterable[Any]) -> list[int]:
    """The execution counts of the last few cells that made these autograd nodes, in their order."""
    ends = list(Origins.graph_ends)
    numbers = [each._sequence_nr() for each in nodes if hasattr(each, '_sequence_nr')]
    places = sorted({bisect.bisect(ends, (number, sys.maxsize)) for number in numbers})
    # Later nodes are those of the running cell, which has called nbos.save().
    counts = [ends[at][1] if at < len(ends) else Origins.count for at in places]
    return list(dict.fromkeys(counts))[-MAX_NAMED_CELLS:]


def cell_of_iterator(batches: Any) -> int | None:
    """The cell that made a loader's iterator; None if unknown, or if a later cell has used it."""
    count, given = Origins.iterators.get(batches, (None, None))
    return count if given == batches._num_yielded else None
