"""The process with which `nbos doctor --gpu` tries a card. No kernel imports this module.

It connects to the socket that its argument names, and answers each line [step, *arguments] of JSON
with one line: what the step returns, or {"error": …}.
"""

from __future__ import annotations

import ctypes
import importlib
import json
import os
import socket
import subprocess
import sys
import time
import uuid
from collections.abc import Sequence

from . import checkpointer
from .checkpointer import NAME, uses_cuda
from .driver import Driver

CHUNK_BYTES = 16 << 20
LOCK_MS = 10_000
CHECKPOINT_MS = 120_000


class Trial:
    def __init__(self) -> None:
        self.driver = Driver(ctypes.CDLL(NAME))
        self.chunks: list[ctypes.c_uint64] = []
        self.pattern = b''
        self.batches: object = None
        self.parked: list = []

    def call(self, name: str, *arguments: object) -> None:
        require(name, getattr(self.driver.library, name)(*arguments))

    def load(self) -> dict:
        """Imports what a new kernel imports before its first cell on a card, where it is there."""
        try:
            for name in ('ipykernel.kernelapp', 'torch'):
                importlib.import_module(name)
        except Exception as error:
            return {'lacks': str(error)}
        return {'lacks': ''}

    def start(self, devices: str) -> dict:
        os.environ['CUDA_VISIBLE_DEVICES'] = devices
        self.call('cuInit', 0)
        uuids = [self.uuid_of(device) for device in range(self.driver.device_count())]
        return {'uuids': uuids, 'uid': os.getuid(), 'canPark': self.driver.can_checkpoint()}

    def uuid_of(self, device: int) -> str:
        raw = ctypes.create_string_buffer(16)
        self.call('cuDeviceGetUuid_v2', raw, device)
        return f'GPU-{uuid.UUID(bytes=raw.raw)}'

    def open(self) -> dict:
        context = ctypes.c_void_p()
        self.call('cuDevicePrimaryCtxRetain', ctypes.byref(context), 0)
        self.call('cuCtxSetCurrent', context)
        return {}

    def fork(self) -> dict:
        """Leaves a data loader's forked worker running beside CUDA, if PyTorch is installed."""
        if not uses_cuda(os.getpid()):
            raise RuntimeError('processes that use CUDA cannot be recognized by their threads')
        if self.load()['lacks'] or not sys.modules['torch'].cuda.is_available():
            return {'hasWorker': False}
        torch = sys.modules['torch']
        self.batches = batches = iter(torch.utils.data.DataLoader(
            range(100), num_workers=1, multiprocessing_context='fork'))
        next(batches).cuda()
        return {'hasWorker': True}

    def fill(self, mb: int) -> dict:
        """Adds this much memory on the card. The time is that of the copies alone."""
        self.pattern = self.pattern or os.urandom(CHUNK_BYTES)
        size, seconds = ctypes.c_size_t(CHUNK_BYTES), 0.0
        for _ in range((mb << 20) // CHUNK_BYTES):
            chunk = ctypes.c_uint64()
            self.call('cuMemAlloc_v2', ctypes.byref(chunk), size)
            self.chunks.append(chunk)
            seconds -= time.perf_counter()
            self.call('cuMemcpyHtoD_v2', chunk, self.pattern, size)
            self.call('cuCtxSynchronize')
            seconds += time.perf_counter()
        return {'ms': seconds * 1000}

    def verify(self) -> dict:
        """Copies all memory off the card, and compares it."""
        copy, seconds = bytearray(CHUNK_BYTES), 0.0
        target = (ctypes.c_char * CHUNK_BYTES).from_buffer(copy)
        for chunk in self.chunks:
            copy[:] = bytes(CHUNK_BYTES)
            seconds -= time.perf_counter()
            self.call('cuMemcpyDtoH_v2', target, chunk, ctypes.c_size_t(CHUNK_BYTES))
            seconds += time.perf_counter()
            if copy != self.pattern:
                raise RuntimeError('the memory on the card has changed')
        return {'ms': seconds * 1000}

    def park(self) -> dict:
        started = time.perf_counter()
        if self.driver.has_managed_memory():
            raise RuntimeError('ordinary memory is mistaken for managed memory')
        own = [os.getpid()]
        self.parked = checkpoint('park', roots=own, known=own, lock_ms=LOCK_MS)['parked']
        return {'ms': (time.perf_counter() - started) * 1000}

    def restore(self, pairs: Sequence[Sequence[str]] = ()) -> dict:
        started = time.perf_counter()
        checkpoint('restore', parked=self.parked, pairs=pairs)
        return {'ms': (time.perf_counter() - started) * 1000}


def checkpoint(action: str, **order: object) -> dict:
    """Runs the checkpointer as a separate process, as the agent does."""
    argument = json.dumps({'action': action, 'limit_ms': CHECKPOINT_MS, **order})
    command = [sys.executable, '-I', '-S', checkpointer.__file__, argument]
    answer = json.loads(subprocess.check_output(command))
    if answer['state'] != 'done':
        raise RuntimeError(answer['reason'])
    return answer


def require(call: str, result: int) -> None:
    if result != 0:
        raise RuntimeError(f'{call} gave CUDA error {result}')


def serve(path: str) -> None:
    with socket.socket(socket.AF_UNIX) as link:
        link.connect(path)
        trial = None
        for line in link.makefile():
            step, *arguments = json.loads(line)
            try:
                trial = trial or Trial()
                answer = getattr(trial, step)(*arguments)
            except Exception as error:
                answer = {'error': str(error)}
            link.sendall(json.dumps(answer).encode() + b'\n')


if __name__ == '__main__':
    serve(sys.argv[1])
