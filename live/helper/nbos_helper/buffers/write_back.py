"""Has the disk take what was written to a file, in a way that lets a capture give way meanwhile."""

from __future__ import annotations

import ctypes
import errno
import os
import threading
from typing import IO

from ..budget import BUDGET
from .maps import LIBC

# SYNC_FILE_RANGE_WAIT_BEFORE and SYNC_FILE_RANGE_WRITE
WAIT_THEN_WRITE = 1 | 2
UNSUPPORTED = (errno.ENOSYS, errno.EPERM, errno.EINVAL, errno.ESPIPE, errno.EOPNOTSUPP)
# How often the budget is checked while the disk is busy.
WAIT_SECONDS = 0.01


class WriteBack(threading.Thread):
    """Waits for a busy disk, which can take seconds, in place of the main thread."""

    # The latest one, until it has been awaited. A capture that gives way leaves it running.
    pending: WriteBack | None = None

    def __init__(self, file: IO[bytes]) -> None:
        super().__init__(name='nbos-write', daemon=True)
        self.descriptor = os.dup(file.fileno())
        self.error: OSError | None = None

    def run(self) -> None:
        try:
            start_writing(self.descriptor)
        except OSError as error:
            self.error = error
        finally:
            os.close(self.descriptor)


def write_back(file: IO[bytes]) -> None:
    """Waits for the previous bytes to reach the disk, but not for these. The agent syncs the file.

    Also raises the error of an earlier call that was put off, because Linux reports it only once.
    """
    await_pending()
    if BUDGET.limit is None:
        start_writing(file.fileno())
        return
    thread = WriteBack(file)
    try:
        thread.start()
    except RuntimeError:
        # The kernel may start no more threads.
        thread.run()
    WriteBack.pending = thread
    await_pending()


def await_pending() -> None:
    thread = WriteBack.pending
    if thread is None:
        return
    while thread.is_alive():
        thread.join(WAIT_SECONDS)
        if thread.is_alive():
            BUDGET.check()
    WriteBack.pending = None
    if thread.error is not None:
        raise thread.error


def start_writing(descriptor: int) -> None:
    if hasattr(LIBC, 'sync_file_range'):
        whole = ctypes.c_int64(0)
        if LIBC.sync_file_range(descriptor, whole, whole, WAIT_THEN_WRITE) == 0:
            return
        number = ctypes.get_errno()
        if number not in UNSUPPORTED:
            raise OSError(number, os.strerror(number))
    getattr(os, 'fdatasync', os.fsync)(descriptor)
