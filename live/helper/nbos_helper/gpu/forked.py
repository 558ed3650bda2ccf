"""Asks a question in a forked copy of the process, so that its side effects end with the copy."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import warnings
from collections.abc import Callable

# The copy hangs if it needs a lock that another thread held at the time of the fork.
TIMEOUT_S = 10


def ask_fork(question: Callable[[], bool]) -> bool | None:
    """None if the process cannot fork, or if the copy fails or hangs."""
    ours, theirs = socket.socketpair()
    with ours, theirs, warnings.catch_warnings(), contextlib.suppress(OSError):
        # Python and JAX warn about any fork of a process with threads.
        warnings.simplefilter('ignore')
        pid = os.fork()
        if pid == 0:
            try:
                theirs.send(b'y' if question() else b'n')
            finally:
                os._exit(0)
        try:
            theirs.close()
            ours.settimeout(TIMEOUT_S)
            return {b'y': True, b'n': False}.get(ours.recv(1))
        finally:
            os.kill(pid, signal.SIGKILL)
            os.waitpid(pid, 0)
    return None
