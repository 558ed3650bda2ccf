"""The kernel that the helper is in, and what all parts of the helper know of it."""

import contextlib
import io
import signal
import sys
import threading
import warnings
import weakref

from IPython import get_ipython


class HelperLock:
    """Held while the helper reads or loads variables. Reentrant, as for nbos.save() in a cell."""

    def __init__(self) -> None:
        self.lock = threading.RLock()
        self.owners: list[int] = []

    def acquire(self, blocking: bool = True) -> bool:
        is_acquired = self.lock.acquire(blocking)
        if is_acquired:
            self.owners.append(threading.get_ident())
        return is_acquired

    def release(self, *raised: object) -> None:
        self.owners.pop()
        self.lock.release()

    def is_mine(self) -> bool:
        return threading.get_ident() in self.owners

    __enter__, __exit__ = acquire, release


class HelperState:
    """Everything that the helper knows of its kernel; there is one, `HELPER`.

    `shell` is None in tests of parts that need no kernel.
    """

    def __init__(self, shell):
        self.shell = shell
        self.kernel = getattr(shell, 'kernel', None)
        # Of the setup request; without one nothing is recorded.
        self.key = b''
        self.directory = ''
        self.blobs = ''
        self.quota_bytes = 0
        self.copy_bytes = sys.maxsize
        self.output_bytes = self.output_buffers = sys.maxsize
        # Names that the user keeps out of the state, each with the reason shown.
        self.excluded = {}
        # `nbos` of the metadata of the cell that runs, None between cells.
        self.cell = None
        # Whether a person watches that cell, as far as its client tells.
        self.is_watched = False
        # Whether that request has code and shows its error, unlike those of a frontend itself.
        self.is_users_cell = False
        # What the last record said of names that cannot be carried, pins and size.
        self.unreplicated = []
        # The `Pin`s of the latest record.
        self.pins = []
        self.state_bytes = 0
        # Bytes that the record which is being made may still hold itself.
        self.inline_left = 0
        # A delta whose record could not be written.
        self.unsent = None
        # Units that the last delta has dropped: its record may never reach the log.
        self.dropped = []
        # Whether the last record looked at all names, and only plain cells have run since.
        self.verified = False
        # Whether something else than a cell's own code may have run since: comms, threads.
        self.foreign = False
        # Whether this process has loaded state since it last ran a cell.
        self.has_loaded = False
        # The messages of comms that are being handled, and the event loops that have handled any.
        self.comm_messages = []
        self.comm_loops = weakref.WeakSet()
        self.lock = HelperLock()


HELPER = HelperState(get_ipython())
# The record format of docs/reference/helper-protocol.md.
RECORD_FORMAT = 1
# A record travels in the reply if neither is larger: a file costs a small cell a tenth of its time.
REPLY_RECORD_BYTES = 64 * 1024
# Content up to this many bytes travels inside the record, more of it as a file beside it.
INLINE_BYTES = 64 * 1024
# Up to this much of a record is inline; the rest are files, but for what is tiny. The agent takes
# no record above 16 MB.
RECORD_INLINE_BYTES = 4 * 1024 * 1024
CROWDED_INLINE_BYTES = 256
# `signal.signal` without its conversion to enums, which raises and catches two errors a call.
set_handler, DEFAULT_HANDLER = sys.modules['_signal'].signal, sys.modules['_signal'].SIG_DFL


@contextlib.contextmanager
def no_interrupts():
    """Inside, SIGINT is taken and forgotten: an interrupt stops the user's code, never ours.

    A blocked signal would be delivered afterwards, to ipykernel, and cost the cell its reply.
    """
    if not on_main_thread():
        yield
        return
    before = set_handler(signal.SIGINT, lambda number, frame: None)
    try:
        yield
    finally:
        set_handler(signal.SIGINT, DEFAULT_HANDLER if before is None else before)


@contextlib.contextmanager
def no_output():
    """Inside, what Python prints is dropped: imports and unpickling on a standby may print.

    Warnings go with it. Their filters are left alone, they are part of what is applied.
    """
    nowhere = io.StringIO()
    with contextlib.redirect_stdout(nowhere), contextlib.redirect_stderr(nowhere):
        yield
    # What objects wrote to the streams themselves leaves now, and not under the next cell.
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(Exception):
            stream.flush()


@contextlib.contextmanager
def no_warnings():
    """Inside, warnings are not shown: the user's code has not caused them.

    Their filters are left alone. A change of those would have Python show again what it has shown.
    """
    shown = warnings._showwarnmsg
    warnings._showwarnmsg = lambda message: None
    try:
        yield
    finally:
        warnings._showwarnmsg = shown


def on_main_thread():
    return threading.current_thread() is threading.main_thread()
