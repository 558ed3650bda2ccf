"""The parts of PyTorch that stay on the CPU unless they are given a device.

Those are operators, layers, data sets and transforms. Seeding, `backward()`, optimizers and
`torch.load` are not among them, because they ask for CUDA by themselves.
"""

from __future__ import annotations

import re
from typing import Any

from ..gpu.torch_settings import DefaultDevice
from ..naming import loaded, type_name
from ..process.torch_contexts import OpenContexts

MODULES = re.compile(
    r'(torch\.(nn(?!\.(parallel|attention))|utils\.data|functional|_tensor|_jit_internal|_C\._nn'
    r'|autograd\.grad_mode|utils\._contextlib)'
    r'|torchvision\.(transforms|datasets|models|utils|ops\.misc))(\.|$)')
# Packages that are safe to name. Their members are judged one by one.
PACKAGES = ('torch', 'torch.cpu', 'torch.linalg', 'torch.random', 'torch.utils', 'torchvision')
TOP_NAMES = re.compile(r'(\w*Tensor|Size|is_tensor|__getattr__)$')
OPERATOR = re.compile(r'_VariableFunctionsClass\.[a-z]')
# Keywords that take work to a device, or to other processes.
DEVICE_KEYWORDS = ('device', 'pin_memory', 'num_workers')
# Attributes that do so, and the submodules that `torch` imports when they are first used.
DEVICE_ATTRIBUTES = frozenset((*DEVICE_KEYWORDS, *'''
    to to_empty type backward compile is_pinned xpu _dynamo _inductor _export export onnx
'''.split()))


def is_cpu_torch(module: object, name: str = '') -> bool:
    """Whether a module, or its function or class of this name, is one of those parts."""
    if module in PACKAGES:
        return name == '' or TOP_NAMES.match(name) is not None
    return isinstance(module, str) and MODULES.match(module) is not None


def names_device(text: str) -> bool:
    return text == 'cuda' or text.startswith('cuda:')


def keyword_in(values: dict) -> str:
    """The keyword that this dict would set as `**values`, or ''. The device 0 is a GPU."""
    for key in DEVICE_KEYWORDS:
        value = values.get(key)
        if value is not None and (key == 'device' or type(value) not in (int, bool) or value):
            return key
    return ''


def defaults_to_cpu() -> bool:
    torch: Any = loaded('torch')
    # `set_default_tensor_type` shows in `torch.Storage`.
    return (DefaultDevice.take(torch) == 'cpu' and not OpenContexts.left
            and type_name(torch.Storage, '__module__') != 'torch.cuda')
