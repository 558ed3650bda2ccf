"""Loads the stand-in for NVIDIA's driver library (../../stand-in/), and makes PyTorch report the
memory that idle neighbouring kernels would give up as free.

Child Python processes of any version load a copy of this file at startup (see children.py). So the
file imports only modules that are loaded by then, and its annotations are never evaluated.
"""

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

NAME = 'libcuda.so.1'
# The variable that holds the path of the symlink to the stand-in. The symlink exists once the
# host's trial of the stand-in has passed.
STAND_IN = 'NOTEBOOKOS_GPU_LIBRARY'
# The name of the symlink in the same directory through which the stand-in finds the real driver.
DRIVER_LINK = 'libcuda.so.driver'
# The agent's answer is reused for this long, in case a loop logs the free memory.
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
    """Whether LD_LIBRARY_PATH selects a driver other than the kernel's, such as cuda-compat."""
    for folder in os.environ.get('LD_LIBRARY_PATH', '').split(':'):
        if folder and os.path.exists(os.path.join(folder, NAME)):
            return not os.path.samefile(os.path.join(folder, NAME), link)
    return False


def load() -> None:
    """Loads the stand-in if possible. Without it, a failed allocation raises its usual error."""
    try:
        path = os.environ[STAND_IN]
        if is_loaded(NAME) or has_own_driver(os.path.join(os.path.dirname(path), DRIVER_LINK)):
            return
        __import__('_ctypes').dlopen(path, os.RTLD_LOCAL)
    except (KeyError, ImportError, AttributeError, OSError):
        return
    sys.meta_path.insert(0, AVAILABLE_MEMORY)


def ask_for_neighbours() -> 'tuple[int, int]':
    """The MB that other kernels hold on this GPU: (would be given up, would be kept)."""
    import ctypes

    class Neighbours(ctypes.Structure):
        _fields_ = [('idle_mb', ctypes.c_long), ('busy_mb', ctypes.c_long)]

    answer = ctypes.CFUNCTYPE(Neighbours)(('nbos_neighbours', ctypes.CDLL(NAME)))()
    return answer.idle_mb, answer.busy_mb


def neighbours_bytes() -> int:
    """All memory that other kernels hold on this GPU, or 0 if allocations cannot ask for it."""
    import ctypes

    if AVAILABLE_MEMORY not in sys.meta_path:
        return 0
    return ctypes.CFUNCTYPE(ctypes.c_long)(('nbos_neighbours_mb', ctypes.CDLL(NAME)))() << 20


class AvailableMemory:
    """Counts idle neighbours' memory as free, as Linux does with its page cache."""

    def __init__(self) -> None:
        self.unwrapped = dict(FREE_MEMORY)
        self.forget()

    def forget(self) -> None:
        self.idle_mb = 0
        # The memory that the last answer did not count as free, because other kernels need it.
        self.busy_mb = 0
        self.asked_at = float('-inf')
        self.asked_with = -1

    def find_spec(self, *_: object) -> None:
        """An import hook that wraps the FREE_MEMORY functions as soon as PyTorch defines them.

        The hook finds no module. It is called often enough because PyTorch imports many modules.
        """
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
                # Measure again: the agent waits for neighbours that are giving up their memory, and
                # that memory is free by now.
                free, total = original(*arguments, **named)
                self.asked_at, self.asked_with = now, free
            return min(total, free + (self.idle_mb << 20)), total

        return free_and_total


AVAILABLE_MEMORY = AvailableMemory()
