"""Contexts of PyTorch that a cell entered and left open: modes, and hooks of saved tensors.

They would run the user's code for each tensor that the helper reads or makes, so they are set aside
meanwhile. Contexts that only set a flag, such as `autocast`, are settings; see native_settings.py.
"""

import contextlib
from collections.abc import Iterator
from typing import Any

from ..naming import loaded
from ..pickling.refused import StaysBehind
from ..problems import saving
from ..support import place
from ..wire import Placeholder

PROFILER = StaysBehind('running profiler', 'stop it before the notebook moves')
DUAL_LEVEL = StaysBehind('level of forward-mode autograd', 'leave it before the notebook moves')


@place('open contexts of torch')
class OpenContexts:
    # kind → what is open of it between cells, outermost first
    left: dict = {}
    # Once there were some, their absence is told too.
    had = False

    @staticmethod
    def take() -> dict:
        OpenContexts.had |= bool(OpenContexts.left)
        return {'': None, **OpenContexts.left} if OpenContexts.had else {}

    @staticmethod
    def give(value: dict) -> None:
        OpenContexts.had = True
        OpenContexts.left = {kind: each for kind, each in value.items() if kind != ''}


@contextlib.contextmanager
def contexts_aside(is_inside_cell: bool = False) -> Iterator[None]:
    """The `with` blocks of a running cell end with it, so they are no part of the state."""
    found = close_contexts()
    if not is_inside_cell:
        OpenContexts.left = found
    try:
        yield
    finally:
        open_contexts(found if is_inside_cell else OpenContexts.left)


def close_contexts() -> dict:
    torch, found = loaded('torch'), {}
    if torch is None:
        return found
    # A module of that name may be the user's own, or of another version.
    with saving('modes of torch'), contextlib.suppress(AttributeError):
        core = torch._C
        # The mode behind `set_default_device` lies at the bottom, and is a setting.
        default = getattr(getattr(torch, '_GLOBAL_DEVICE_CONTEXT', None), 'device_context', None)
        for _ in range(core._len_torch_function_stack() - (default is not None)):
            found.setdefault('function', []).insert(0, core._pop_torch_function_stack())
        if core._len_torch_dispatch_stack():
            flags = vars(loaded('torch.utils._python_dispatch')).items()
            found['flags'] = {name: flag for name, flag in flags if name.startswith('_is_in_')}
        for _ in range(core._len_torch_dispatch_stack()):
            found.setdefault('dispatch', []).insert(0, core._pop_torch_dispatch_stack(None))
        if core._autograd._profiler_enabled():
            found['profiler'] = PROFILER
        if torch.autograd.forward_ad._current_level >= 0:
            found['dual'] = DUAL_LEVEL
        while hooks := core._autograd._top_saved_tensors_default_hooks(True):
            core._autograd._pop_saved_tensors_default_hooks()
            found.setdefault('saved', []).insert(0, hooks)
    return found


def open_contexts(contexts: dict) -> None:
    torch: Any = loaded('torch')
    if not contexts or torch is None:
        return
    for mode in carried(contexts, 'function'):
        torch._C._push_on_torch_function_stack(mode)
    for mode in carried(contexts, 'dispatch'):
        torch._C._push_on_torch_dispatch_stack(mode)
        vars(loaded('torch.utils._python_dispatch')).update(contexts['flags'])
    for hooks in carried(contexts, 'saved'):
        torch._C._autograd._push_saved_tensors_default_hooks(*hooks)


def carried(contexts: dict, kind: str) -> list:
    return [each for each in contexts.get(kind, ()) if type(each) is not Placeholder]
