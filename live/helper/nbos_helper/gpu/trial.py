"""The functions that the trials of an agent and of `nbos doctor --gpu` call. Also runs in torchrun.

The doctor copies this file into its private workspace, so it must not import the helper.
"""

from __future__ import annotations

import ctypes
import hashlib
import importlib
import importlib.util
import json
import os
import platform
import socket
import subprocess
import sys
import time
import uuid
from collections.abc import Callable
from typing import Any

MB = 1 << 20
TORCHRUN_S = 80


def answer(**values: object) -> None:
    print('\nanswer:', json.dumps(values), flush=True)


def require(condition: object, failure: str) -> None:
    if not condition:
        raise RuntimeError(failure)


def call(name: str, *arguments: object) -> None:
    code = getattr(ctypes.CDLL('libcuda.so.1'), name)(*arguments)
    require(code == 0, f'{name} gave CUDA error {code}')


def describe() -> None:
    """Reports the GPUs that CUDA shows to this process."""
    count, version, raw = ctypes.c_int(), ctypes.c_int(), ctypes.create_string_buffer(16)
    call('cuInit', 0)
    call('cuDriverGetVersion', ctypes.byref(version))
    call('cuDeviceGetCount', ctypes.byref(count))
    uuids = []
    for device in range(count.value):
        call('cuDeviceGetUuid_v2', raw, device)
        uuids.append(f'GPU-{uuid.UUID(bytes=raw.raw)}')
    answer(uuids=uuids, cuda=version.value, python=platform.python_version(),
           isRoot=os.getuid() == 0, hasTorch=importlib.util.find_spec('torch') is not None)


def open_context() -> None:
    context = ctypes.c_void_p()
    call('cuInit', 0)
    call('cuDevicePrimaryCtxRetain', ctypes.byref(context), 0)
    call('cuCtxSetCurrent', context)


def pattern(mb: int) -> bytes:
    return hashlib.shake_128().digest(MB) * mb


def fill(mb: int) -> tuple[int, int]:
    """Fills GPU memory through the driver alone. Such memory survives parking, but no restart."""
    open_context()
    pointer, content, size = ctypes.c_uint64(), pattern(mb), ctypes.c_size_t(mb * MB)
    call('cuMemAlloc_v2', ctypes.byref(pointer), size)
    started = time.perf_counter()
    call('cuMemcpyHtoD_v2', pointer, content, size)
    call('cuCtxSynchronize')
    answer(ms=(time.perf_counter() - started) * 1000)
    return pointer.value, mb


def fill_exportable(mb: int) -> tuple[int, int]:
    """Like `fill`, but with mapped memory that can be exported to another process, as in JAX."""
    # CUmemAllocationProp: pinned memory, exportable as a file descriptor, on device 0.
    kind = (ctypes.c_int * 8)(1, 1, 1, 0)
    # CUmemAccessDesc: device 0 may read and write.
    access = (ctypes.c_int * 3)(1, 0, 3)
    pointer, handle, none = ctypes.c_uint64(), ctypes.c_uint64(), ctypes.c_uint64(0)
    size = ctypes.c_size_t(mb * MB)
    open_context()
    call('cuMemCreate', ctypes.byref(handle), size, kind, none)
    call('cuMemAddressReserve', ctypes.byref(pointer), size, none, none, none)
    call('cuMemMap', pointer, size, none, handle, none)
    call('cuMemSetAccess', pointer, size, access, ctypes.c_size_t(1))
    call('cuMemcpyHtoD_v2', pointer, pattern(mb), size)
    call('cuCtxSynchronize')
    return pointer.value, mb


def verify(block: tuple[int, int]) -> float:
    """Compares the memory of `fill`, and returns the ms that its copy to the host took."""
    pointer, mb = block
    copy = ctypes.create_string_buffer(b'.' * (mb * MB), mb * MB)
    started = time.perf_counter()
    call('cuMemcpyDtoH_v2', copy, ctypes.c_uint64(pointer), ctypes.c_size_t(mb * MB))
    ms = (time.perf_counter() - started) * 1000
    require(copy.raw == pattern(mb), 'the memory on the GPU has changed')
    return ms


def require_threads() -> None:
    """Parking recognizes the child processes that use CUDA by the names of their threads."""
    names = subprocess.getoutput(f'cat /proc/{os.getpid()}/task/*/comm').split()
    require(any(name.startswith('cuda') for name in names), f'no thread of CUDA is among {names}')


def repeat_until(path: str, work: Callable[[], object]) -> None:
    answer()
    while not os.path.exists(path):
        work()
        time.sleep(0.05)
    work()


def pytorch() -> Any:
    return importlib.import_module('torch')


def start_torch() -> None:
    torch = pytorch()
    answer(torch=torch.__version__, cuda=torch.version.cuda)
    torch.cuda.init()
    print(torch.cuda.get_arch_list(), torch.cuda.get_device_capability())
    compare(sample(0).cuda(), 0)


def sample(seed: int, mb: int = 1) -> Any:
    torch = pytorch()
    return torch.rand(mb * MB // 4, generator=torch.Generator().manual_seed(seed))


def timed_sample(seed: int, mb: int) -> Any:
    """Reports the time to make a tensor on the GPU, which is not part of the time to save it."""
    started = time.perf_counter()
    tensor = sample(seed, mb).cuda()
    answer(ms=(time.perf_counter() - started) * 1000)
    return tensor


def compare(tensor: Any, seed: int, mb: int = 1) -> None:
    require(tensor.is_cuda, 'a tensor has left the GPU')
    require(tensor.cpu().equal(sample(seed, mb)), 'the values of a tensor have changed')


def compute(device: str) -> None:
    """Compares a forward and a backward pass with the CPU's. Small integers make both exact."""
    def results(place: str) -> Any:
        weights = (sample(1)[:256] * 4).floor().view(16, 16).to(place).requires_grad_()
        yield (weights + weights).detach().cpu()
        product = weights @ weights
        yield product.detach().cpu()
        product.sum().backward()
        yield weights.grad.cpu()

    for name, found, expected in zip(('sum', 'product', 'gradient'), results(device),
                                     results('cpu')):
        require(found.equal(expected), f"the {name} on {device} differs from the CPU's")


def load_batches() -> None:
    """Passes batches of 16 MB from four workers through shared memory to the GPU."""
    rows = sample(2).expand(256, -1)
    loader = pytorch().utils.data.DataLoader(rows, batch_size=16, num_workers=4, pin_memory=True)
    intact = sum(batch.cuda().cpu().equal(rows[:16]) for batch in loader)
    require(intact == 16, f'only {intact} of 16 batches arrived unchanged')


def torchrun(ranks: int) -> None:
    # A user's own torchrun may need the default port.
    with socket.create_server(('127.0.0.1', 0)) as probe:
        port = probe.getsockname()[1]
    command = [sys.executable, '-m', 'torch.distributed.run', f'--nproc_per_node={ranks}',
               f'--master_port={port}', __file__]
    ended = subprocess.run(['timeout', str(TORCHRUN_S), *command], text=True,
                           env={'NCCL_DEBUG': 'WARN', **os.environ},
                           stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    print(ended.stdout)
    answer(returnCode=ended.returncode)
    require(ended.returncode == 0, f'torchrun ended with code {ended.returncode}')
    require(ended.stdout.count('the sum is right') == ranks, 'not every rank has answered')


def all_reduce() -> None:
    torch, rank, ranks = pytorch(), int(os.environ['LOCAL_RANK']), int(os.environ['WORLD_SIZE'])
    torch.cuda.set_device(rank)
    torch.distributed.init_process_group('nccl')
    value = torch.tensor([rank + 1.0]).cuda()
    torch.distributed.all_reduce(value)
    require(value.item() == ranks * (ranks + 1) / 2, f'the all-reduce gave {value.item()}')
    torch.distributed.destroy_process_group()
    print('the sum is right')


if __name__ == '__main__':
    all_reduce()


def memory_of_gpu() -> tuple[int, int]:
    """The driver's (free, total) bytes. PyTorch would count idle kernels' memory as free."""
    free, total = ctypes.c_size_t(), ctypes.c_size_t()
    open_context()
    call('cuMemGetInfo_v2', ctypes.byref(free), ctypes.byref(total))
    return free.value, total.value


def exceed_free_memory(mb: int) -> None:
    """Succeeds only if a neighbour gives way during the allocation."""
    torch = pytorch()
    torch.empty(memory_of_gpu()[0] + mb * MB, dtype=torch.uint8, device='cuda')
    torch.cuda.empty_cache()


def fail_in_driver() -> None:
    """Allocates more than the GPU has, finding cuMemAlloc as the CUDA runtime does."""
    block, found = fill(1), ctypes.c_void_p()
    call('cuGetProcAddress', b'cuMemAlloc', ctypes.byref(found), 11030, ctypes.c_uint64(0))
    allocate = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_size_t)(found.value or 0)
    code = allocate(ctypes.byref(ctypes.c_uint64()), memory_of_gpu()[1] + 2 * MB)
    require(code == 2, f'an allocation that cannot fit gave CUDA error {code}')
    verify(block)


def fail_in_torch() -> None:
    """Asks for more than the GPU has, and checks that PyTorch works before and afterwards."""
    torch = pytorch()
    before = sample(0).cuda()
    try:
        torch.empty(torch.cuda.mem_get_info()[1] + 2 * MB, dtype=torch.uint8, device='cuda')
    except RuntimeError as error:
        require('out of memory' in str(error), str(error))
    compare(before, 0)
    compare(sample(1, 4).cuda(), 1, 4)


def in_child(source: str, function: str, has_stand_in: bool) -> None:
    """Calls a function of this file in a child process, so that a crash can be reported."""
    env = dict(os.environ)
    stand_in = env.pop('NOTEBOOKOS_GPU_LIBRARY', '')
    load = f'ctypes.CDLL({stand_in!r})' if has_stand_in else ''
    program = f"__name__ = 'trial'\nexec({source!r})\n{load}\n{function}()"
    ended = subprocess.run([sys.executable, '-'], input=program, env=env, text=True,
                           capture_output=True)
    said = ended.stderr.strip().splitlines() or [f'it ended with code {ended.returncode}']
    require(ended.returncode == 0, said[-1])
