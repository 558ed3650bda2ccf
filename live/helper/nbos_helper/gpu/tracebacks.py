"""Releases the GPU memory that the traceback of a failed or interrupted cell keeps alive.

IPython keeps the last traceback for `%debug`, and with it the local variables of its functions,
such as a batch and all the activations of a training step. This module treats their GPU tensors as
a cache. It releases them for a neighbouring kernel, or before a cell of this notebook if the failed
step would not fit beside them again. Releasing them during the allocation that needs the memory is
not safe, because the library's allocator is then locked.
"""

from __future__ import annotations

import ast
import contextlib
import gc
import re
import sys
import threading
from typing import Any

from ..kernel import HELPER
from ..naming import loaded
from .cards import CARDS, OTHER_LIBRARIES, keeps_statistics, torch_cuda
from .frame_tensors import frames_of, free_tensors, other_libraries_bytes, reach
from .stand_in import neighbours_bytes

# Smaller amounts are ignored. They may be PyTorch's cuBLAS workspaces, which no variable holds.
MIN_BYTES = 64 << 20
POST_MORTEM = re.compile(r'%(debug|tb)\s*($|\n)|^\s*debug\s*$|\.pm\(|post_mortem|'
                         r'last_(traceback|value|exc)', re.MULTILINE)
# Functions that only inspect values, and allocate no significant GPU memory.
LOOKS = frozenset('print display len type repr str size dim numel item keys memory_allocated '
                  'memory_reserved memory_summary mem_get_info'.split())
COMPUTES = (ast.Assign, ast.AnnAssign, ast.AugAssign, ast.NamedExpr, ast.MatMult, ast.For,
            ast.While)


def bytes_beside(variables: dict) -> int:
    """The GPU memory that PyTorch has allocated and that no variable is known to hold.

    A tensor that the search misses makes the result too large.
    """
    torch: Any = loaded('torch')
    cuda = torch_cuda()
    if cuda is None or not keeps_statistics(cuda):
        return 0
    storages = {}
    with torch._C.DisableTorchFunction():
        for tensor in reach(variables.values()).values():
            if not issubclass(type(tensor), torch.Tensor):
                continue
            with contextlib.suppress(Exception):
                for each in (tensor, tensor.grad if tensor.is_leaf else None):
                    if each is not None and each.is_cuda:
                        storage = each.untyped_storage()
                        storages[storage.data_ptr()] = storage.nbytes()
    devices = range(len(cuda.default_generators))
    return sum(map(cuda.memory_allocated, devices)) - sum(storages.values())


def only_looks(code: str) -> bool:
    """Whether a cell only inspects values, as a user does to understand an error."""
    try:
        nodes = list(ast.walk(ast.parse(code)))
    except (SyntaxError, ValueError, RecursionError):
        return False
    return all(getattr(node.func, 'id', getattr(node.func, 'attr', '')) in LOOKS
               for node in nodes if isinstance(node, ast.Call)) and not any(
        isinstance(node, COMPUTES) for node in nodes)


class LastTraceback:
    """Tracks the GPU memory of the last traceback. The only instance is `LAST_TRACEBACK`.

    Holds no reference to the error, so that a cell can free the error by deleting it.
    """

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.error_id = 0
        # An estimate of PyTorch's memory in the traceback.
        self.held_bytes = 0
        # The size of other libraries' GPU arrays in the traceback.
        self.other_bytes = 0
        self.is_in_use = False
        # The message that `%debug` shows after the traceback's tensors were released.
        self.loss = ''

    @property
    def holds_memory(self) -> bool:
        return self.held_bytes + self.other_bytes > 0

    def cell_ended(self, variables: dict) -> None:
        error = getattr(sys, 'last_value', None)
        self.is_in_use = False
        # Comparing ids is safe: a new error is created before the old error is freed.
        if id(error) == self.error_id:
            return
        with self.lock:
            self.error_id, self.held_bytes, self.other_bytes, self.loss = id(error), 0, 0, ''
            if not CARDS.has_started or CARDS.is_parked or not frames_of(error):
                return
            held = bytes_beside(variables)
            self.held_bytes = held if held >= MIN_BYTES else 0
            if not OTHER_LIBRARIES.isdisjoint(sys.modules):
                held = other_libraries_bytes(frames_of(error), variables)
                self.other_bytes = held if held >= MIN_BYTES else 0

    def cell_begins(self, code: str) -> bool:
        """Returns whether the traceback should be released before the cell runs."""
        self.is_in_use = bool(POST_MORTEM.search(code))
        if self.is_in_use or not self.holds_memory or not CARDS.lease or only_looks(code):
            return False
        # Neighbours give way to an allocation at no loss, so their memory counts as free.
        # Ask the agent before reading the free memory: it waits for neighbours being parked.
        return neighbours_bytes() + CARDS.free_bytes() < self.held_bytes + self.other_bytes

    def release(self, why: str) -> None:
        with self.lock:
            if self.is_in_use or not self.holds_memory:
                return
            self.held_bytes = self.other_bytes = 0
            has_freed = free_tensors(getattr(sys, 'last_value', None), HELPER.shell.user_ns)
            gc.collect()
        if has_freed:
            self.loss = (f'the GPU tensors of this traceback are gone, because {why} needed their '
                         'memory. To debug them, run the failed cell again, and %debug right '
                         'after it.')


LAST_TRACEBACK = LastTraceback()
