"""Releases the GPU memory that the traceback of a failed or interrupted cell keeps alive.

IPython keeps the last traceback for `%debug`, and with it the local variables of its functions,
such as a batch and all the activations of a training step. This module treats these variables as a
cache. It releases them for a neighbouring kernel, or before a cell of this notebook that may need
their memory. Releasing them during the allocation that needs the memory is not safe, because the
library's allocator is then locked.
"""

from __future__ import annotations

import ast
import contextlib
import gc
import inspect
import re
import sys
import threading
import traceback
import types
from collections.abc import Iterator
from typing import Any

from ..naming import loaded
from .cards import CARDS, OTHER_LIBRARIES, torch_cuda

# Smaller amounts are ignored. They may be PyTorch's cuBLAS workspaces, which no variable holds.
MIN_BYTES = 64 << 20
# A traceback is kept during later cells if the free GPU memory is this many times its size.
AMPLE = 8
MAX_OBJECTS = 200_000
MAX_NAMES = 8
POST_MORTEM = re.compile(r'%(debug|tb)\s*($|\n)|^\s*debug\s*$|\.pm\(|post_mortem|'
                         r'last_(traceback|value|exc)', re.MULTILINE)
# Functions that only inspect values, and allocate no significant GPU memory.
LOOKS = frozenset('print display len type repr str size dim numel item keys memory_allocated '
                  'memory_reserved memory_summary mem_get_info'.split())
COMPUTES = (ast.Assign, ast.AnnAssign, ast.AugAssign, ast.NamedExpr, ast.MatMult, ast.For,
            ast.While)
LACKED_MEMORY = re.compile('out.of.memory|OOM|RESOURCE_EXHAUSTED|failed to allocate', re.IGNORECASE)
SUSPENDS = inspect.CO_GENERATOR | inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR
FRAME_OF = {types.GeneratorType: 'gi_frame', types.CoroutineType: 'cr_frame',
            types.AsyncGeneratorType: 'ag_frame'}


def frames_of(error: BaseException | None) -> list[types.FrameType]:
    """The function frames in the tracebacks of an error and of its chained errors."""
    errors, frames = [error] if error is not None else [], []
    for each in errors:
        frames += (frame for frame, _ in traceback.walk_tb(each.__traceback__))
        errors += (cause for cause in (each.__cause__, each.__context__)
                   if cause is not None and not any(cause is known for known in errors))
    # Skip a cell's top-level frame, whose locals are the notebook's variables.
    return [frame for frame in frames if frame.f_code.co_flags & inspect.CO_OPTIMIZED
            and not str(frame.f_globals.get('__name__')).startswith('IPython.')]


def tensors_in(variables: dict, tensor: type) -> Iterator[Any]:
    """Yields the tensors that the variables refer to.

    Follows the garbage collector's references, so that no code of the values runs.
    """
    opaque = (types.ModuleType, type, types.FunctionType, types.FrameType, BaseException)
    seen: set[int] = set()
    found = [value for name, value in list(variables.items()) if name not in ('exit', 'quit')]
    for value in found:
        if id(value) in seen or issubclass(type(value), opaque):
            continue
        seen.add(id(value))
        if issubclass(type(value), tensor):
            yield value
        elif len(found) < MAX_OBJECTS:
            found += gc.get_referents(value)[:MAX_OBJECTS // 10]


def bytes_beside(variables: dict) -> int:
    """The GPU memory that PyTorch has allocated and that no variable is known to hold.

    A tensor that the search misses makes the result too large.
    """
    torch: Any = loaded('torch')
    cuda = torch_cuda()
    if cuda is None:
        return 0
    storages = {}
    with torch._C.DisableTorchFunction():
        for tensor in tensors_in(variables, torch.Tensor):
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
        # True if the traceback may hold another library's GPU arrays, whose size is unknown.
        self.may_hold_more = False
        self.is_in_use = False
        # The message that `%debug` shows after the traceback's variables were released.
        self.loss = ''

    @property
    def holds_memory(self) -> bool:
        return self.held_bytes > 0 or self.may_hold_more

    def cell_ended(self, variables: dict) -> None:
        error = getattr(sys, 'last_value', None)
        self.is_in_use = False
        # Comparing ids is safe: a new error is created before the old error is freed.
        if id(error) == self.error_id:
            return
        with self.lock:
            self.error_id, self.held_bytes, self.may_hold_more, self.loss = id(error), 0, False, ''
            if not CARDS.has_started or CARDS.is_parked or not frames_of(error):
                return
            held = bytes_beside(variables)
            self.held_bytes = held if held >= MIN_BYTES else 0
            self.may_hold_more = not OTHER_LIBRARIES.isdisjoint(sys.modules) and (
                isinstance(error, KeyboardInterrupt) or bool(LACKED_MEMORY.search(repr(error))))

    def cell_begins(self, code: str) -> bool:
        """Returns whether the traceback should be released before the cell runs."""
        self.is_in_use = bool(POST_MORTEM.search(code))
        if self.is_in_use or not self.holds_memory or not CARDS.lease or only_looks(code):
            return False
        return self.may_hold_more or CARDS.free_bytes() < AMPLE * self.held_bytes

    def release(self, why: str) -> None:
        with self.lock:
            if self.is_in_use or not self.holds_memory:
                return
            self.held_bytes, self.may_hold_more = 0, False
            names = clear(frames_of(getattr(sys, 'last_value', None)))
            gc.collect()
        more = f' and {len(names) - MAX_NAMES} more' if len(names) > MAX_NAMES else ''
        self.loss = (f'the local variables of this traceback are gone, because {why} needed their '
                     f'GPU memory: {", ".join(names[:MAX_NAMES])}{more}. To debug them, run the '
                     'failed cell again, and %debug right after it.') if names else ''


def clear(frames: list[types.FrameType]) -> list[str]:
    """Deletes the local variables of the frames that have ended, and returns their names."""
    # Clearing the frame of a suspended generator would close that generator.
    suspended = {id(getattr(each, FRAME_OF[type(each)])) for each in gc.get_objects()
                 if type(each) in FRAME_OF} if any(
        frame.f_code.co_flags & SUSPENDS for frame in frames) else set()
    names = []
    for frame in frames:
        if id(frame) in suspended:
            continue
        own = list(frame.f_locals)
        # `clear` raises for a frame that is still running in another thread.
        with contextlib.suppress(RuntimeError):
            frame.clear()
            # Before Python 3.13, the variables also have a copy in this dictionary.
            if isinstance(frame.f_locals, dict):
                frame.f_locals.clear()
            names += (f'{name} in {frame.f_code.co_name}()' for name in own if name != 'self')
    return list(dict.fromkeys(names))


LAST_TRACEBACK = LastTraceback()
