"""A GPU library for the pretend driver. It starts at once, and NotebookOS does not know it."""

import ctypes
import os


def driver() -> ctypes.CDLL:
    cuda, context = ctypes.CDLL('libcuda.so.1'), ctypes.c_void_p()
    check(cuda.cuInit(0))
    check(cuda.cuDevicePrimaryCtxRetain(ctypes.byref(context), 0))
    check(cuda.cuCtxSetCurrent(context))
    return cuda


def check(code: int) -> None:
    if code != 0:
        raise RuntimeError('CUDA out of memory' if code == 2 else f'CUDA error {code}')


def load(mb: int) -> int:
    """Allocates by a call that NotebookOS does not wrap, and so cannot wait for room."""
    pointer, pitch = ctypes.c_uint64(), ctypes.c_size_t()
    size = ctypes.c_size_t(1 << 20), ctypes.c_size_t(mb)
    check(driver().cuMemAllocPitch_v2(ctypes.byref(pointer), ctypes.byref(pitch), *size, 4))
    return pointer.value


def malloc(mb: int) -> int:
    """Allocates as most libraries do."""
    pointer = ctypes.c_uint64()
    check(driver().cuMemAlloc_v2(ctypes.byref(pointer), ctypes.c_size_t(mb << 20)))
    return pointer.value


def free(pointer: int) -> None:
    check(driver().cuMemFree_v2(ctypes.c_uint64(pointer)))


def step(ms: int = 1) -> None:
    """Computes for `ms` on an empty GPU, and for longer beside other processes."""
    check(driver().pretend_work(ms))


def train_until(path: str) -> None:
    step()
    print('training', flush=True)
    while not os.path.exists(path):
        step(50)
