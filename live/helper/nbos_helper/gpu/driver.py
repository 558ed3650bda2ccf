"""NVIDIA's driver library, for a process in which some library has loaded it already."""

from __future__ import annotations

import contextlib
import ctypes
import glob
import os
from collections.abc import Sequence

NAME = 'libcuda.so.1'
# CUresult values after which all further work of the process fails.
FATAL_ERRORS = {
    214: 'uncorrectable ECC error', 226: 'contained hardware error',
    700: 'illegal memory access', 702: 'kernel timed out', 710: 'device-side assert',
    714: 'hardware stack error', 715: 'illegal instruction', 716: 'misaligned address',
    717: 'invalid address space', 718: 'invalid program counter', 719: 'launch failure',
}
OUT_OF_MEMORY = 2
# The CUDA version that driver 575 reports.
CUDA_12_9 = 12090


class CheckpointArguments(ctypes.Structure):
    """The 64 bytes that each checkpoint call takes: a timeout in ms, or pairs and their count."""

    _fields_ = [('first', ctypes.c_uint64), ('count', ctypes.c_uint32),
                ('rest', ctypes.c_char * 52)]


class Driver:
    def __init__(self, library: ctypes.CDLL) -> None:
        self.library = library

    def device_count(self) -> int:
        """0 until CUDA has started. Asking does not start it."""
        count = ctypes.c_int()
        return count.value if self.library.cuDeviceGetCount(ctypes.byref(count)) == 0 else 0

    def start(self) -> bool:
        """Starts CUDA, without a context. False where an earlier start has found no card."""
        return self.library.cuInit(0) == 0 and self.device_count() > 0

    def synchronize(self, waits: bool = True) -> tuple[int, int]:
        """Waits for all work of the process: (a fatal error or 0, bytes in use on its cards)."""
        library, used = self.library, 0
        for device in range(self.device_count()):
            flags, is_active, context = ctypes.c_uint(), ctypes.c_int(), ctypes.c_void_p()
            library.cuDevicePrimaryCtxGetState(device, ctypes.byref(flags), ctypes.byref(is_active))
            if not is_active.value:
                continue
            result = library.cuDevicePrimaryCtxRetain(ctypes.byref(context), device)
            if result == 0:
                free, total = ctypes.c_size_t(), ctypes.c_size_t()
                library.cuCtxPushCurrent_v2(context)
                result = library.cuCtxSynchronize() if waits else 0
                library.cuMemGetInfo_v2(ctypes.byref(free), ctypes.byref(total))
                library.cuCtxPopCurrent_v2(ctypes.byref(context))
                library.cuDevicePrimaryCtxRelease_v2(device)
                used += total.value - free.value
            if result in FATAL_ERRORS:
                return result, 0
        return 0, used

    def can_checkpoint(self) -> bool:
        """Driver 570 has the calls too, but they fail when some GPUs of the host are hidden."""
        version = ctypes.c_int()
        self.library.cuDriverGetVersion(ctypes.byref(version))
        return version.value >= CUDA_12_9 and hasattr(self.library, 'cuCheckpointProcessCheckpoint')

    def is_running(self) -> bool:
        """Neither locked nor parked, and no checkpoint call has failed for good."""
        state = ctypes.c_int()
        self.library.cuCheckpointProcessGetState(os.getpid(), ctypes.byref(state))
        return state.value == 0

    def lock(self, timeout_ms: int) -> int:
        return self.call('Lock', timeout_ms)

    def checkpoint(self) -> int:
        return self.call('Checkpoint')

    def restore(self, pairs: Sequence[Sequence[str]]) -> int:
        """`pairs`: the old and the new UUID of every visible card; none for the same cards."""
        digits = ''.join(uuid[-36:].replace('-', '') for pair in pairs for uuid in pair)
        held = ctypes.create_string_buffer(bytes.fromhex(digits))
        return self.call('Restore', ctypes.addressof(held) if pairs else 0, len(pairs))

    def unlock(self) -> int:
        return self.call('Unlock')

    def call(self, name: str, first: int = 0, count: int = 0) -> int:
        function = getattr(self.library, 'cuCheckpointProcess' + name)
        return function(os.getpid(), ctypes.byref(CheckpointArguments(first, count)))


def uses_cuda(pid: int) -> bool:
    """Whether the process has threads of the driver, such as cuda-EvtHandlr.

    A mapped library proves nothing: workers inherit or import it. Threads are not inherited.
    """
    for path in glob.glob(f'/proc/{pid}/task/*/comm'):
        with contextlib.suppress(OSError), open(path, 'rb') as file:
            if file.read().startswith(b'cuda'):
                return True
    return False


def loaded_driver() -> Driver | None:
    """None unless the process has loaded the library."""
    try:
        return Driver(ctypes.CDLL(NAME, os.RTLD_NOLOAD))
    except OSError:
        return None
