"""What PyTorch keeps for its cards beside tensors: generators, the current and the default device.

A process that loads these has no card yet, so they wait until PyTorch starts CUDA.
"""

from __future__ import annotations

import importlib
import inspect
from typing import Any

from ..naming import loaded
from ..problems import noting
from ..support import ABSENT, adapter
from .cards import CARDS, torch_cuda


@adapter('torch-cuda')
class TorchCuda:
    """(the state of each card's generator, the current card, seeds that wait for CUDA's start)"""

    states: list[bytes] = []
    current = 0
    is_queued = False

    @staticmethod
    def take() -> tuple | None:
        cuda = torch_cuda()
        if cuda is None:
            value = TorchCuda.states, TorchCuda.current, waiting_seeds()
            return value if any(value) else ABSENT
        with CARDS.lock:
            if not CARDS.is_parked:
                TorchCuda.remember()
        return TorchCuda.states, TorchCuda.current, []

    @staticmethod
    def remember() -> None:
        """Also before parking. States of cards that this lease lacks stay as they came."""
        cuda = torch_cuda()
        if cuda is not None:
            states = [bytes(each.get_state().tolist()) for each in cuda.default_generators]
            TorchCuda.states = states + TorchCuda.states[len(states):]
            TorchCuda.current = cuda.current_device()

    @staticmethod
    def give(value: tuple) -> None:
        cuda = importlib.import_module('torch').cuda
        TorchCuda.states, TorchCuda.current, seeds = value
        if cuda.is_initialized() or not TorchCuda.is_queued:
            TorchCuda.is_queued = True
            cuda._lazy_call(TorchCuda.set_states)
        if hasattr(cuda, '_lazy_seed_tracker'):
            cuda._lazy_seed_tracker.__init__()
        for function, seed in seeds:
            getattr(cuda, function)(seed)

    @staticmethod
    def set_states() -> None:
        torch = importlib.import_module('torch')
        generators = torch.cuda.default_generators
        for generator, state in zip(generators, TorchCuda.states):
            generator.set_state(torch.frombuffer(bytearray(state), dtype=torch.uint8))
        if 0 < TorchCuda.current < len(generators):
            torch.cuda.set_device(TorchCuda.current)


def waiting_seeds() -> list[tuple[str, int]]:
    """Calls of `manual_seed` and `manual_seed_all` that PyTorch will make when CUDA starts."""
    tracker = getattr(loaded('torch.cuda'), '_lazy_seed_tracker', None)
    seeds = []
    for call in tracker.get_calls() if tracker is not None else ():
        seed = call and inspect.getclosurevars(call[0]).nonlocals.get('seed')
        if seed is not None:
            is_for_all = call is tracker.manual_seed_all_cb
            seeds.append(('manual_seed_all' if is_for_all else 'manual_seed', seed))
    return seeds


def give_old_states(states: list[bytes]) -> None:
    """Earlier releases saved the cards' generators together with that of the CPU."""
    if states:
        TorchCuda.give((states, 0, []))


class DefaultDevice:
    """A default device `cuda` is set when a cell begins: loading would make tensors there."""

    waiting = ''

    @staticmethod
    def take(torch: Any) -> str:
        # Not get_default_device(), which makes a tensor there, and so starts the device.
        mode = getattr(torch, '_GLOBAL_DEVICE_CONTEXT', None)
        device = getattr(getattr(mode, 'device_context', mode), 'device', 'cpu')
        return DefaultDevice.waiting or str(device)

    @staticmethod
    def give(torch: Any, device: str) -> None:
        DefaultDevice.waiting = ''
        # Setting the device that it has would make each call of torch twice as slow.
        if device == DefaultDevice.take(torch) or not hasattr(torch, 'set_default_device'):
            return
        if device.startswith('cuda'):
            DefaultDevice.waiting = device
        elif device:
            torch.set_default_device(device)

    @staticmethod
    def begin_cell() -> None:
        device, DefaultDevice.waiting = DefaultDevice.waiting, ''
        if device:
            with noting('the default device of torch could not be restored'):
                importlib.import_module('torch').set_default_device(device)
