"""Advises the user when a cell with one GPU needed a second GPU, or more GPU memory."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any

from ..naming import loaded
from .stand_in import AVAILABLE_MEMORY

NAMES_SECOND = re.compile(r'''['"]cuda:[1-9]|\.(cuda|set_device)\([1-9]\)''')
CUDA_HAS_NO_SUCH_DEVICE = re.compile(r'invalid device|on CUDA device [1-9]', re.IGNORECASE)
NOTE = 'this cell had one of the {count} GPUs of its host, {effect}'
OFFLOADED = 'layers of a model went to the CPU or the disk'
BESIDE_CELLS = (OFFLOADED + ', because other notebooks could not give up {gb:.1f} GB of this GPU. '
                'To wait for the whole GPU, delete the model and load it again with %%gpus 1.')
USE_TWO = 'To use two, run %gpus 2 and then this cell again.'
# On a shared server, `cuda:1` usually means "a GPU that is free", and not "a second GPU".
USE_ANY = ("Write 'cuda' instead of a GPU's number: NotebookOS chooses a GPU with room. Only code "
           "that uses two at once needs %gpus 2, for which other people's cells must pause.")


def models_among(values: Iterable[object]) -> list[Any]:
    """The PyTorch models among `values` and in their pipelines. Empty without Accelerate."""
    nn: Any = loaded('torch.nn')
    if nn is None or loaded('accelerate') is None:
        return []
    pipeline = getattr(loaded('transformers.pipelines.base'), 'Pipeline', ())
    found = [fields_of(each).get('model') if issubclass(type(each), pipeline) else each
             for each in values]
    return [each for each in found if issubclass(type(each), nn.Module)]


def fields_of(value: object) -> dict:
    """The value's `__dict__`, read without running any of the value's own code."""
    return object.__getattribute__(value, '__dict__')


def is_offloaded(model: Any, may_be_on_cpu: bool) -> bool:
    """Whether some of the model's layers are on the CPU or the disk.

    A model that did not fit on the GPU at all has no device map, so its parameters are checked
    instead, unless `may_be_on_cpu`.
    """
    places = fields_of(model).get('hf_device_map')
    if isinstance(places, dict):
        return any(place in ('cpu', 'disk') for place in places.values())
    parameters = loaded('torch.nn').Module.parameters(model) if not may_be_on_cpu else ()
    return any(each.is_cpu for each in parameters)


class SecondGpu:
    host_gpus: int = 0
    is_told: bool = False
    code: str = ''
    # The ids of the notebook's models after the last cell with a GPU.
    models: set[int] = set()

    @classmethod
    def notes(cls, leased: int, reply: dict, variables: dict) -> list[str]:
        """Notes for the cell that has just ended. A second GPU is mentioned once per process."""
        if leased != 1:
            return []
        has_offloaded, error = cls.has_offloaded(variables), str(reply.get('evalue', ''))
        if has_offloaded and AVAILABLE_MEMORY.busy_mb > 0:
            return [BESIDE_CELLS.format(gb=AVAILABLE_MEMORY.busy_mb / 1024)]
        has_named = error and (CUDA_HAS_NO_SUCH_DEVICE.search(error)
                               or NAMES_SECOND.search(cls.code))
        if cls.is_told or cls.host_gpus < 2 or not (has_named or has_offloaded):
            return []
        cls.is_told = True
        effect = f'which is cuda:0. {USE_ANY}' if has_named else f'so {OFFLOADED}. {USE_TWO}'
        return [NOTE.format(count=cls.host_gpus, effect=effect)]

    @classmethod
    def has_offloaded(cls, variables: dict) -> bool:
        """Whether the cell has made a model with layers on the CPU or the disk."""
        before, models = cls.models, models_among(list(variables.values()))
        cls.models = set(map(id, models))
        was_crowded = AVAILABLE_MEMORY.busy_mb > 0 and 'device_map' in cls.code
        return any(is_offloaded(each, may_be_on_cpu=not was_crowded)
                   for each in models if id(each) not in before)
