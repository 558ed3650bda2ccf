"""Stops a cell that was expected to need no GPU, and looks for one before CUDA has started.

CUDA reads its GPUs once, at its start, and a library that finds none computes on the CPU.
"""

from __future__ import annotations

import importlib.machinery
import re
import sys
from collections import deque
from collections.abc import Callable
from typing import Any

from ..kernel import on_main_thread
from ..naming import loaded

MOST_REMEMBERED = 256
HAD_NONE = 'this cell had no GPU, because it seemed to need none. Run it again, and it gets one.'
GPU_ERROR = re.compile(r'\b(CUDA|GPUs?|NVIDIA)\b')
# Importing one of these shows that the check has missed something.
GPU_PACKAGES = frozenset('torch jax tensorflow cupy cudf cuml pycuda xgboost lightgbm'.split())


class GpuNeeded(BaseException):
    """Not an Exception, which libraries catch in order to fall back to the CPU."""

    __module__ = 'builtins'


class Guard:
    """There is one, `GUARD`."""

    def __init__(self) -> None:
        # The text of the running cell, if the check has left it without GPUs.
        self.cell: str | None = None
        # Hashes of the cells on which the check was wrong.
        self.missed: deque[int] = deque(maxlen=MOST_REMEMBERED)
        # Undoes `watch_torch`.
        self.unwatch: Callable[[], None] | None = None

    def begin(self, text: str, has_cuda_started: bool) -> None:
        self.disarm()
        self.cell = text
        sys.meta_path.insert(0, self)
        if not has_cuda_started:
            self.watch_torch()

    def watch_torch(self) -> None:
        """Stops the cell at the function through which every use of a GPU by PyTorch begins.

        The check lets cells call PyTorch, and cannot see a device that is passed by position.
        A failed start of CUDA leaves no trace to find afterwards if the cell catches the error.
        """
        native: Any = loaded('torch._C')
        original = getattr(native, '_cuda_init', None)
        if original is None:
            return

        def start_cuda() -> None:
            __tracebackhide__ = True
            # Other threads are not stopped, but their cell must still get its note.
            self.remember()
            self.stop()
            original()

        native._cuda_init = start_cuda
        self.unwatch = lambda: setattr(native, '_cuda_init', original)

    def end(self, reply: dict, has_loaded_driver: bool) -> bool:
        """Whether the cell has lacked a GPU, and its error does not say so."""
        if has_loaded_driver or GPU_ERROR.search(str(reply.get('evalue', ''))):
            self.remember()
        has_lacked = self.cell is not None and self.has_missed(self.cell)
        self.disarm()
        return has_lacked and reply.get('ename') != GpuNeeded.__name__

    def disarm(self) -> None:
        self.cell = None
        unwatch, self.unwatch = self.unwatch, None
        if unwatch is not None:
            unwatch()
        if self in sys.meta_path:
            sys.meta_path.remove(self)

    def remember(self) -> None:
        if self.cell is not None and not self.has_missed(self.cell):
            self.missed.append(hash(self.cell))

    def has_missed(self, text: str) -> bool:
        return hash(text) in self.missed

    def stop(self) -> None:
        __tracebackhide__ = True
        if self.cell is not None and on_main_thread():
            self.remember()
            raise GpuNeeded(HAD_NONE)

    def find_spec(self, name: str, *_: object) -> None:
        # Libraries also ask whether a package is installed, without importing it.
        is_import = name in GPU_PACKAGES and sys._getframe(2).f_code.co_name != 'find_spec'
        if is_import and importlib.machinery.PathFinder.find_spec(name) is not None:
            self.stop()


GUARD = Guard()
