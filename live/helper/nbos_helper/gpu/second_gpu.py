"""Tells a notebook with one GPU what to do when a cell has wanted a second."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any

from ..naming import loaded

NAMES_SECOND = re.compile(r'''['"]cuda:[1-9]|\.(cuda|set_device)\([1-9]\)''')
CUDA_HAS_NO_SUCH_DEVICE = re.compile(r'invalid device|on CUDA device [1-9]', re.IGNORECASE)
SPREADS_LAYERS = re.compile(r'''device_map\s*=\s*['"](auto|balanced|sequential)|auto_device_map''')
NOTE = 'this cell had one of the {count} GPUs of its host{effect}'
USE_TWO = 'To use two, run %gpus 2 and then this cell again.'
# On a shared server, `cuda:1` usually means "a GPU that is free", and not "a second GPU".
USE_ANY = ("Write 'cuda' instead of a GPU's number: NotebookOS chooses a GPU with room. Only code "
           "that uses two at once needs %gpus 2, for which other people's cells must pause.")


def device_maps(values: Iterable[object]) -> list[dict]:
    """Where Accelerate has put the layers of these models. Runs no code of the values."""
    nn: Any = loaded('torch.nn')
    if nn is None or loaded('accelerate') is None:
        return []
    models = [value for value in values if issubclass(type(value), nn.Module)]
    maps = [object.__getattribute__(model, '__dict__').get('hf_device_map') for model in models]
    return [each for each in maps if isinstance(each, dict)]


def effect_of_one_gpu(code: str, error: str, values: Iterable[object]) -> str | None:
    """The rest of the note, or None if the cell has not missed a second GPU."""
    if error:
        has_missed = CUDA_HAS_NO_SUCH_DEVICE.search(error) or NAMES_SECOND.search(code)
        return f', which is cuda:0. {USE_ANY}' if has_missed else None
    if not SPREADS_LAYERS.search(code):
        return None
    maps = device_maps(values)
    if not maps:
        return f', so layers that do not fit there go to the CPU. {USE_TWO}'
    is_offloaded = any(place in ('cpu', 'disk') for each in maps for place in each.values())
    return f', so some layers went to the CPU or the disk. {USE_TWO}' if is_offloaded else None


class SecondGpu:
    host_gpus: int = 0
    is_told: bool = False
    code: str = ''

    @classmethod
    def notes(cls, leased: int, reply: dict, variables: dict) -> list[str]:
        """The note for the cell that has just ended. A process gives it once."""
        if cls.is_told or leased != 1 or cls.host_gpus < 2:
            return []
        effect = effect_of_one_gpu(cls.code, str(reply.get('evalue', '')), list(variables.values()))
        cls.is_told = effect is not None
        return [NOTE.format(count=cls.host_gpus, effect=effect)] if cls.is_told else []
