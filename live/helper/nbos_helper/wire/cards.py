"""The part of wire/ that puts values back on a GPU; its rules hold here too."""

from __future__ import annotations

import importlib
import sys
from typing import Any

from ..buffers.memory import untyped_storage

# The reason of a placeholder for a value that is saved, and is loaded once a cell has its cards.
WAITS_FOR_GPU = 'it waits for a GPU'


class NeedsCards(Exception):
    """A unit cannot be loaded with fewer cards than `args[0]`."""


class Uploads:
    """The cards of one apply."""

    def __init__(self, cards: int, is_on_host: bool = False) -> None:
        # Verification loads all values into host memory, whatever GPUs they need.
        self.is_on_host = is_on_host
        self.cards = sys.maxsize if is_on_host else cards
        # (device, address in host memory) -> that memory, and its copy on the device
        self.moved: dict[tuple, tuple] = {}
        self.fell_back = False

    def device(self, name: str) -> str:
        """The device for a value that was on `name`: the CPU where the lease has no real card."""
        if not name.startswith('cuda'):
            return name or 'cpu'
        if self.is_on_host:
            return 'cpu'
        needed = int(name.partition(':')[2] or 0) + 1
        if needed > self.cards:
            raise NeedsCards(needed)
        if importlib.import_module('torch').cuda.is_available():
            return name
        self.fell_back = True
        return 'cpu'

    def storage(self, memory: Any, device: str) -> Any:
        """Each memory is moved once, so that its views go on sharing it."""
        if device == 'cpu':
            return untyped_storage(memory)
        key = (device, id(memory))
        if key not in self.moved:
            self.moved[key] = (memory, untyped_storage(memory.to(device)))
        return self.moved[key][1]
