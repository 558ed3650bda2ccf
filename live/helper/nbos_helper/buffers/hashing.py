"""SHA-256 of many buffers, on several CPUs: the user waits for it, and hashlib releases the GIL."""

from __future__ import annotations

import contextlib
import hashlib
import os
import threading

MOST_THREADS = min(4, os.cpu_count() or 1)
# Less than this is hashed in about the time that a thread takes to start.
BYTES_A_THREAD = 4 << 20


def hash_all(views: list[memoryview]) -> list[str]:
    """Hex digests, in the order of the views."""
    digests = [''] * len(views)
    # The largest are taken first, so that all threads end at about the same time.
    waiting = sorted(range(len(views)), key=lambda at: views[at].nbytes)

    def work() -> None:
        with contextlib.suppress(IndexError):
            while True:
                at = waiting.pop()
                digests[at] = hashlib.sha256(views[at]).hexdigest()

    worth = min(len(views), sum(view.nbytes for view in views) // BYTES_A_THREAD)
    threads = []
    # A kernel that may start no more threads hashes alone.
    with contextlib.suppress(RuntimeError):
        for _ in range(1, min(worth, MOST_THREADS)):
            thread = threading.Thread(target=work, name='nbos-hash', daemon=True)
            thread.start()
            threads.append(thread)
    work()
    for thread in threads:
        thread.join()
    # A thread that has failed leaves its buffer to this one.
    return [digest or hashlib.sha256(view).hexdigest() for digest, view in zip(digests, views)]
