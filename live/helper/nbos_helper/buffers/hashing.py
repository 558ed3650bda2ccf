"""SHA-256 of many buffers, on several CPUs, while the main thread writes those that are done.

The user waits for both, and hashlib releases the GIL.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import threading
import time

# Beside the main thread, which hashes a buffer itself when no other thread has begun it.
MOST_THREADS = min(4, os.cpu_count() or 1) - 1
# Less than this is hashed in about the time that a thread takes to start.
BYTES_A_THREAD = 4 << 20


class Digest:
    """The hash of a buffer, computed by the first thread that asks for it."""

    __slots__ = ('view', 'lock', 'value')

    def __init__(self, view: memoryview) -> None:
        self.view: memoryview | None = view
        self.lock = threading.Lock()
        self.value = ''

    def hex(self) -> str:
        with self.lock:
            if self.view is not None:
                self.value, self.view = hashlib.sha256(self.view).hexdigest(), None
        return self.value


def hex_of(digest: str | Digest) -> str:
    return digest if isinstance(digest, str) else digest.hex()


class Hashers:
    """The memory behind the views must stay valid until `finish` has returned."""

    def __init__(self) -> None:
        # Used by the threads that have ended.
        self.cpu_seconds = 0.0
        self.begun: list[Digest] = []
        self.waiting: list[Digest] = []
        self.threads: list[threading.Thread] = []

    def begin(self, views: list[memoryview]) -> list[Digest]:
        """In the order of the views. Threads take the largest first, so ask for the smallest."""
        digests = [Digest(view) for view in views]
        self.begun += digests
        self.waiting += sorted(digests, key=lambda each: each.view.nbytes)
        self.threads = [thread for thread in self.threads if thread.is_alive()]
        worth = min(len(views), sum(view.nbytes for view in views) // BYTES_A_THREAD)
        # A kernel that may start no more threads hashes alone.
        with contextlib.suppress(RuntimeError):
            for _ in range(len(self.threads), min(worth, MOST_THREADS)):
                thread = threading.Thread(target=self.assist, name='nbos-hash', daemon=True)
                thread.start()
                self.threads.append(thread)
        return digests

    def assist(self) -> None:
        self.work()
        self.cpu_seconds += time.thread_time()

    def work(self) -> None:
        with contextlib.suppress(IndexError):
            while True:
                self.waiting.pop().hex()

    def finish(self) -> None:
        """Afterwards all digests are known, and no thread or view is left."""
        self.work()
        for thread in self.threads:
            thread.join()
        # A thread that has failed leaves its buffer to this one.
        for digest in self.begun:
            digest.hex()
        self.begun, self.threads = [], []
