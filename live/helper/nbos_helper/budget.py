"""Limits the duration of a capture, for kernels whose saving may lag behind their cells.

Long-running code reports its work to `BUDGET`, which raises `PutOff` when the limit is exceeded.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable

from .cgroups import host_room, private_bytes

# Up to this many bytes, only CPU time counts against a capture's limit. A small state is thus saved
# with its cell even on a busy machine or a slow disk.
SMALL_BYTES = 1 << 20
# Bytes that a cell's capture may process per second of its budget. Python objects get about a
# quarter of the time, because even a cell that only reads a variable pays for its objects.
MAX_OBJECT_BYTES_A_SECOND = 8 << 20
MAX_BUFFER_BYTES_A_SECOND = 400 << 20
# A capture whose pickles take this much watches the free memory, at this interval.
WATCHED_COPY_BYTES = 16 << 20
WATCH_SECONDS = 0.005
# It gives way when others leave less than this share of what was free beside its copies.
MIN_ROOM_SHARE = 0.75
# With this multiple of its copies free, it is in nobody's way.
AMPLE_ROOM_FACTOR = 4


class PutOff(Exception):
    """The capture has changed nothing, and must be made again later."""


class Limit:
    """A capture's time limit. With `is_awaited`, the limit applies only once that returns True."""

    def __init__(self, seconds: float, is_awaited: Callable[[], bool] | None = None) -> None:
        self.seconds = seconds
        self.is_awaited = is_awaited
        self.has_ended_capture = False
        known_seconds = math.inf if is_awaited else seconds
        self.object_bytes = known_seconds * MAX_OBJECT_BYTES_A_SECOND
        self.buffer_bytes = known_seconds * MAX_BUFFER_BYTES_A_SECOND


class Budget:
    """Tracks the running capture's work against its limit. The only instance is `BUDGET`."""

    def __init__(self) -> None:
        self.begin(None)

    def begin(self, limit: Limit | None) -> None:
        self.limit = limit
        # Stays true, because the user's pickling code may swallow the exception.
        self.is_over = False
        self.object_bytes = self.buffer_bytes = self.copied_bytes = self.most_total = 0
        self.gpu_bytes = 0
        self.least_room, self.watch_at = 0.0, math.inf
        if limit is not None:
            self.began, self.cpu_began = time.monotonic(), time.thread_time()

    def __enter__(self) -> None:
        """A limit that begins inside the `with` block ends with it."""

    def __exit__(self, *raised: object) -> None:
        self.begin(None)

    def lift(self) -> None:
        """Lets the running capture take as long as it needs."""
        self.limit = None

    def spend_on_objects(self, nbytes: int) -> None:
        """Counts work on Python objects, as the bytes that are pickled in the same time."""
        self.object_bytes += nbytes
        self.check()

    def spend_on_buffers(self, nbytes: int) -> None:
        """Call before the bytes are read, so that a hopeless capture does not begin with them."""
        self.buffer_bytes += nbytes
        self.check()

    def spend_on_copies(self, nbytes: int) -> None:
        """Call before GPU memory is copied. The copies count again when they are hashed."""
        self.gpu_bytes += nbytes
        self.check()

    def hold_copies(self, nbytes: int) -> None:
        """Counts copies that live until the capture ends."""
        self.copied_bytes += nbytes
        if self.limit is not None and self.copied_bytes >= WATCHED_COPY_BYTES:
            self.least_room = AMPLE_ROOM_FACTOR * self.copied_bytes
            self.watch_at = min(self.watch_at, time.monotonic())

    def is_crowded(self) -> bool:
        """Whether other processes are taking memory, and may soon need that of the copies."""
        if self.watch_at == math.inf or time.monotonic() < self.watch_at:
            return False
        self.watch_at = time.monotonic() + WATCH_SECONDS
        room, own = host_room(), private_bytes('self')
        # The sum changes only through other processes.
        self.most_total = max(self.most_total, room + own)
        return room < min(self.least_room, MIN_ROOM_SHARE * (self.most_total - own))

    def check(self) -> None:
        """Raises PutOff if the capture must end now."""
        if self.limit is not None and not self.is_over:
            self.is_over = self.exceeds(self.limit) or self.is_crowded()
        self.raise_if_over()

    def raise_if_over(self) -> None:
        if self.is_over:
            raise PutOff

    def exceeds(self, limit: Limit) -> bool:
        if limit.is_awaited is not None and not limit.is_awaited():
            return False
        if self.object_bytes + self.buffer_bytes + self.gpu_bytes <= SMALL_BYTES:
            return time.thread_time() - self.cpu_began > limit.seconds
        return (self.object_bytes > limit.object_bytes
                or max(self.buffer_bytes, self.gpu_bytes) > limit.buffer_bytes
                or time.monotonic() - self.began > limit.seconds)


BUDGET = Budget()
