"""NVIDIA's driver library, for a process in which some library has loaded it already."""

from __future__ import annotations

import ctypes
import os
from collections.abc import Iterator

from .checkpointer import NAME, can_checkpoint, read

# CUresult values after which all further work of the process fails.
FATAL_ERRORS = {
    214: 'uncorrectable ECC error', 226: 'contained hardware error',
    700: 'illegal memory access', 702: 'kernel timed out', 710: 'device-side assert',
    714: 'hardware stack error', 715: 'illegal instruction', 716: 'misaligned address',
    717: 'invalid address space', 718: 'invalid program counter', 719: 'launch failure',
}
POINTER_IS_MANAGED = 8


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

    def contexts(self) -> Iterator[int]:
        """Makes each active context current in turn, and yields 0 or the error from retaining it.
        """
        library = self.library
        for device in range(self.device_count()):
            flags, is_active, context = ctypes.c_uint(), ctypes.c_int(), ctypes.c_void_p()
            library.cuDevicePrimaryCtxGetState(device, ctypes.byref(flags), ctypes.byref(is_active))
            if not is_active.value:
                continue
            result = library.cuDevicePrimaryCtxRetain(ctypes.byref(context), device)
            if result == 0:
                library.cuCtxPushCurrent_v2(context)
            yield result
            if result == 0:
                library.cuCtxPopCurrent_v2(ctypes.byref(context))
                library.cuDevicePrimaryCtxRelease_v2(device)

    def memory(self) -> list[tuple[int, int]]:
        """The free and the total bytes of each card on which the process has a context."""
        sizes = []
        for result in self.contexts():
            free, total = ctypes.c_size_t(), ctypes.c_size_t()
            if result == 0:
                self.library.cuMemGetInfo_v2(ctypes.byref(free), ctypes.byref(total))
                sizes.append((free.value, total.value))
        return sizes

    def synchronize(self, waits: bool = True) -> tuple[int, int]:
        """Waits for the process's GPU work. Returns (a fatal error or 0, bytes used on its GPUs).
        """
        results = [result or (self.library.cuCtxSynchronize() if waits else 0)
                   for result in self.contexts()]
        fatal = next((each for each in results if each in FATAL_ERRORS), 0)
        return fatal, 0 if fatal else sum(total - free for free, total in self.memory())

    def can_checkpoint(self) -> bool:
        return can_checkpoint(self.library)

    def has_managed_memory(self) -> bool:
        """Managed memory is mapped from /dev/nvidia-uvm, but so are the driver's semaphores."""
        for line in read('/proc/self/maps').splitlines():
            if b'/dev/nvidia-uvm' in line:
                answer, start = ctypes.c_uint(), ctypes.c_uint64(int(line.partition(b'-')[0], 16))
                self.library.cuPointerGetAttribute(ctypes.byref(answer), POINTER_IS_MANAGED, start)
                if answer.value:
                    return True
        return False


def loaded_driver() -> Driver | None:
    """The driver, or None if no library has loaded it or, with the stand-in, has used it."""
    try:
        driver = Driver(ctypes.CDLL(NAME, os.RTLD_NOLOAD))
    except OSError:
        return None
    if not hasattr(driver.library, 'nbos_is_used'):
        return driver
    # Also ask the driver, because a library that opens it by its full path bypasses the stand-in.
    is_used = ctypes.c_int.in_dll(driver.library, 'nbos_is_used').value or driver.device_count()
    return driver if is_used else None
