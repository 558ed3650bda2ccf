"""Loads the stand-in for NVIDIA's driver library (../../stand-in/), and tells PyTorch's users of
the memory that idle neighbours would give up.

Child Pythons of any version load a copy of this file at their start (see children.py). So it
imports only modules that are loaded by then, and its annotations are never evaluated.
"""

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

NAME = 'libcuda.so.1'
# The link to the stand-in. It exists once the host has proved that the stand-in works.
STAND_IN = 'NOTEBOOKOS_GPU_LIBRARY'
# The link beside it, through which the stand-in finds the real driver.
DRIVER_LINK = 'libcuda.so.driver'
# A loop that logs the free memory asks the agent only this often.
REUSE_S = 1
# PyTorch's functions that return (free, total), each with the modules that export it.
FREE_MEMORY = {
    'mem_get_info': ('torch.cuda', 'torch.cuda.memory'),
    'get_memory_info': ('torch.accelerator', 'torch.accelerator.memory'),
}


def is_loaded(name: str) -> bool:
    try:
        __import__('_ctypes').dlopen(name, os.RTLD_NOLOAD)
    except OSError:
        return False
    return True


def has_own_driver(link: str) -> bool:
    """Whether LD_LIBRARY_PATH selects another driver than the kernel's, as for cuda-compat."""
    for folder in os.environ.get('LD_LIBRARY_PATH', '').split(':'):
        if folder and os.path.exists(os.path.join(folder, NAME)):
            return not os.path.samefile(os.path.join(folder, NAME), link)
    return False


def load() -> None:
    """Without the stand-in, a failed allocation gives its usual error."""
    try:
        path = os.environ[STAND_IN]
        if is_loaded(NAME) or has_own_driver(os.path.join(os.path.dirname(path), DRIVER_LINK)):
            return
        __import__('_ctypes').dlopen(path, os.RTLD_LOCAL)
    except (KeyError, ImportError, AttributeError, OSError):
        return
    sys.meta_path.insert(0, AVAILABLE_MEMORY)


def ask_for_neighbours() -> 'tuple[int, int]':
    """The MB of other kernels on this GPU: those that would give way, and those that would not."""
    import ctypes

    class Neighbours(ctypes.Structure):
        _fields_ = [('idle_mb', ctypes.c_long), ('busy_mb', ctypes.c_long)]

    answer = ctypes.CFUNCTYPE(Neighbours)(('nbos_neighbours', ctypes.CDLL(NAME)))()
    return answer.idle_mb, answer.busy_mb


class AvailableMemory:
    """Counts idle neighbours' memory as free, as Linux does with its page cache."""

    def __init__(self) -> None:
        self.unwrapped = dict(FREE_MEMORY)
        self.forget()

    def forget(self) -> None:
        self.idle_mb = 0
        # What the last answer has left out, because running cells held it.
        self.busy_mb = 0
        self.asked_at = float('-inf')
        self.asked_with = -1

    def find_spec(self, *_: object) -> None:
        """Notices the functions during PyTorch's import, which imports further modules."""
        if 'torch' not in sys.modules:
            return
        for name, modules in list(self.unwrapped.items()):
            exports = [getattr(sys.modules.get(each), '__dict__', {}) for each in modules]
            if all(name in names for names in exports) and self.unwrapped.pop(name, None):
                wrapper = self.wrapped(exports[0][name])
                for names in exports:
                    names[name] = wrapper

    def wrapped(self, original: 'Callable[..., tuple[int, int]]') -> object:
        @__import__('functools').wraps(original)
        def free_and_total(*arguments: object, **named: object) -> 'tuple[int, int]':
            free, total = original(*arguments, **named)
            now = __import__('time').monotonic()
            if now - self.asked_at > REUSE_S or (self.idle_mb and free != self.asked_with):
                self.idle_mb, self.busy_mb = ask_for_neighbours()
                # The answer waits for neighbours that are leaving, whose memory is free by now.
                free, total = original(*arguments, **named)
                self.asked_at, self.asked_with = now, free
            return min(total, free + (self.idle_mb << 20)), total

        return free_and_total


AVAILABLE_MEMORY = AvailableMemory()
