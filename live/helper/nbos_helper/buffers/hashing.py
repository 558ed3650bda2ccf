"""SHA-256 of many buffers, on several CPUs, while the main thread writes those that are done.

The user waits for both, and hashlib releases the GIL.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import threading
import time
from collections.abc import Callable

from ..budget import BUDGET, PutOff

# Beside the main thread, which hashes a buffer itself when no other thread has begun it.
MOST_THREADS = min(4, os.cpu_count() or 1) - 1
# Less than this is hashed in about the time that a thread takes to start.
BYTES_A_THREAD = 4 << 20
# Check the budget after each chunk, and at this interval while waiting for another thread.
CHUNK_BYTES = 4 << 20
WAIT_SECONDS = 0.02


class Digest:
    """The hash of a buffer, computed by the first thread that asks for it.

    If its capture is put off, a later one can give it a view of the same bytes, and go on.
    """

    __slots__ = ('view', 'lock', 'value', 'state', 'hashed_bytes', 'before_reading')

    def __init__(self, view: memoryview,
                 before_reading: Callable[[Digest], None] | None = None) -> None:
        self.before_reading = before_reading
        self.view: memoryview | None = view
        self.lock = threading.Lock()
        # '' until all bytes are hashed
        self.value = ''
        self.state = hashlib.sha256()
        self.hashed_bytes = 0

    def hex(self, check: Callable[[], None] = BUDGET.check) -> str:
        while not self.lock.acquire(timeout=WAIT_SECONDS):
            check()
        try:
            while self.view is not None:
                if self.before_reading is not None:
                    self.before_reading(self)
                    self.before_reading = None
                self.state.update(self.view[self.hashed_bytes:self.hashed_bytes + CHUNK_BYTES])
                self.hashed_bytes += CHUNK_BYTES
                if self.hashed_bytes >= self.view.nbytes:
                    self.value, self.view, self.state = self.state.hexdigest(), None, None
                check()
        finally:
            self.lock.release()
        return self.value


def hex_of(digest: str | Digest) -> str:
    return digest if isinstance(digest, str) else digest.value or digest.hex()


def hash_bytes(content: bytes) -> str:
    is_small = len(content) <= CHUNK_BYTES
    return hashlib.sha256(content).hexdigest() if is_small else Digest(memoryview(content)).hex()


class Hashers:
    """The memory behind the views must stay valid until `finish` has returned."""

    def __init__(self) -> None:
        # Used by the threads that have ended.
        self.cpu_seconds = 0.0
        self.begun: list[Digest] = []
        self.waiting: list[Digest] = []
        self.threads: list[threading.Thread] = []

    def begin(self, digests: list[Digest]) -> None:
        """Starts hashing in threads, largest buffer first. Read the smallest digest first."""
        self.begun += digests
        self.waiting += sorted(digests, key=lambda each: each.view.nbytes)
        self.threads = [thread for thread in self.threads if thread.is_alive()]
        worth = min(len(digests), sum(each.view.nbytes for each in digests) // BYTES_A_THREAD)
        # A kernel that may start no more threads hashes alone.
        with contextlib.suppress(RuntimeError):
            for _ in range(len(self.threads), min(worth, MOST_THREADS)):
                thread = threading.Thread(target=self.assist, name='nbos-hash', daemon=True)
                thread.start()
                self.threads.append(thread)

    def assist(self) -> None:
        with contextlib.suppress(IndexError, PutOff):
            while True:
                self.waiting.pop().hex(BUDGET.raise_if_over)
        self.cpu_seconds += time.thread_time()

    def finish(self) -> None:
        """Completes all digests if the budget allows, joins the threads, and drops the views."""
        with contextlib.suppress(PutOff):
            BUDGET.raise_if_over()
            for digest in self.begun:
                hex_of(digest)
        for thread in self.threads:
            thread.join()
        for digest in self.begun:
            digest.view = digest.before_reading = None
        self.begun, self.waiting, self.threads = [], [], []
