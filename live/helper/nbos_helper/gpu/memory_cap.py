"""Keeps PyTorch out of the memory that is promised to running cells on the same GPU."""

from __future__ import annotations

import sys
from typing import Any

from ..naming import loaded
from ..problems import noting
from .cards import CARDS, torch_cuda


class MemoryCap:
    """Limits PyTorch's GPU memory in this process. The only instance is `MEMORY_CAP`."""

    def __init__(self) -> None:
        self.limit_mb: int | None = None
        # The memory fraction that this class last set. A fraction that the user set is left alone.
        self.fraction = 1.0
        self.is_queued = False
        # A cell runs on a shared GPU. A limit that arrives after its end must not stay.
        self.is_in_cell = False

    def set(self, limit_mb: int | None) -> None:
        """None lifts the cap. This neither imports PyTorch nor starts CUDA."""
        self.limit_mb = limit_mb
        if self in sys.meta_path and limit_mb is None:
            sys.meta_path.remove(self)
        if torch_cuda() is not None:
            with CARDS.lock:
                self.apply()
        elif limit_mb is not None:
            self.find_spec()
            if not self.is_queued and self not in sys.meta_path:
                sys.meta_path.insert(0, self)

    def find_spec(self, *_: object) -> None:
        """Notices a cell's import of `torch.cuda`, after which PyTorch imports further modules."""
        cuda: Any = loaded('torch.cuda')
        if not self.is_queued and hasattr(cuda, 'set_per_process_memory_fraction'):
            self.is_queued = True
            cuda._lazy_call(self.apply)

    def apply(self) -> None:
        if CARDS.is_parked or (self.limit_mb is None and self.fraction == 1):
            return
        cuda: Any = loaded('torch.cuda')
        # An error here would fail the user's start of CUDA.
        with noting("PyTorch's memory could not be limited on this shared GPU"):
            current = getattr(cuda, 'get_per_process_memory_fraction', lambda _: self.fraction)(0)
            if abs(current - self.fraction) > 1e-6:
                return
            total_mb = cuda.get_device_properties(0).total_memory / 2 ** 20
            fraction = 1.0 if self.limit_mb is None else min(1.0, self.limit_mb / total_mb)
            cuda.set_per_process_memory_fraction(fraction, 0)
            self.fraction = fraction


MEMORY_CAP = MemoryCap()
