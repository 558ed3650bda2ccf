"""The part of wire/ that makes results, hooks and data loaders of PyTorch."""

import importlib
from collections.abc import Callable
from typing import Any

from ..loss import rerun_advice
from .placeholders import not_carried

PARTIAL = (
    ' If this backward() also went through newer tensors, it has added only a part of the '
    'gradients: zero them before you go on.'
)


def graph_left_behind(counts: list[int]) -> str:
    """The message of `backward()`, for a graph that the cells with these numbers have made."""
    return ('the autograd graph behind this tensor stayed behind when the kernel moved to another '
            f'process; its values came along. {rerun_advice("graph", counts)}')


def without_graph(value: Any, name: str, fate: tuple, leaves: list) -> Any:
    """The values of a computed tensor, whose `backward()` raises an error.

    `fate` is that of pickling/graphs.py, and `name` that of the tensor's `grad_fn`. The leaves
    stay connected, or `autograd.grad` would skip this tensor and return a part of the gradient.
    """
    torch = importlib.import_module('torch')

    class Computed(torch.autograd.Function):
        @staticmethod
        def forward(ctx: Any, *inputs: Any) -> Any:
            return value.detach()

        @staticmethod
        def backward(ctx: Any, given: Any) -> None:
            __tracebackhide__ = True
            raise not_carried(fate[1] + PARTIAL) if fate[0] else RuntimeError(fate[1])

    Computed._backward_cls.__name__ = name
    Computed._backward_cls._nbos_fate = fate
    anchor = torch.zeros((), requires_grad=True, device='cpu')
    anchor._nbos_anchor = True
    with torch.enable_grad():
        return Computed.apply(anchor, *leaves)


def set_tensor(tensor: Any, state: dict) -> None:
    if state.get('retains_grad'):
        tensor.retain_grad()
    if 'grad_dtype' in state:
        tensor.grad_dtype = state['grad_dtype'][0]
    if 'grad' in state:
        tensor.grad = state['grad']
    for name in ('_backward_hooks', '_post_accumulate_grad_hooks'):
        if name in state:
            setattr(tensor, name, state[name])
    vars(tensor).update(state.get('dict', {}))


def call(function: Callable, arguments: tuple) -> Any:
    return function(*arguments)


def in_inference_mode(function: Callable, arguments: tuple) -> Any:
    with importlib.import_module('torch').inference_mode():
        return function(*arguments)


def set_scheduled(optimizer: Any, state: tuple) -> None:
    """An optimizer whose steps a scheduler of the learning rate watches.

    Only a scheduler can have them watched, so one is made and dropped. It sees no groups, because
    it would set their learning rates.
    """
    own, counts = state
    optimizer.__setstate__(own)
    groups, optimizer.param_groups = optimizer.param_groups, []
    importlib.import_module('torch.optim.lr_scheduler').LambdaLR(optimizer, [])
    optimizer.param_groups = groups
    vars(optimizer).update(counts)


class IdleWorkers:
    """Stands for the persistent workers of a data loader, and starts them at its next epoch."""

    def __init__(self, seed: int) -> None:
        self.seed = seed

    def _reset(self, loader: Any) -> None:
        # New workers draw a seed, which those that persist would not. The draw must not change
        # the generator that shuffles.
        private = importlib.import_module('torch').Generator().manual_seed(self.seed)
        own, loader.generator = loader.generator, private
        try:
            loader._iterator = loader._get_iterator()
        finally:
            loader.generator = own
