"""Tells Linux when to kill this process. No Python code takes part in the killing."""

import contextlib
import fcntl
import os
import signal
import socket

# Docker stops a kernel's container with this signal. Keep it in sync with container/lifeline.ts.
STOP_SIGNAL = 37


def end_with_agent(path: str) -> None:
    """Connects to the agent's socket, and asks for SIGKILL on any event of that connection.

    The agent sends nothing, so the only event is the close that its exit causes.
    Docker's stop signal is passed on to the agent, which saves the variables and ends the process.
    """
    with socket.socket(socket.AF_UNIX) as lifeline:
        fcntl.fcntl(lifeline, fcntl.F_SETOWN, os.getpid())
        fcntl.fcntl(lifeline, fcntl.F_SETSIG, signal.SIGKILL)
        lifeline.connect(path)
        fcntl.fcntl(lifeline, fcntl.F_SETFL, os.O_ASYNC)
        descriptor = lifeline.detach()

    def report_stop(*_: object) -> None:
        with contextlib.suppress(OSError):
            os.write(descriptor, b'.')

    signal.signal(STOP_SIGNAL, report_stop)


def volunteer_for_oom_killer(is_first: bool) -> None:
    """Puts this process before the host's services when memory runs out. Needs no privilege.

    Ordinary kernels take the middle of the scale, so that a job can subtract its memory request.
    """
    with contextlib.suppress(OSError), open('/proc/self/oom_score_adj', 'w') as file:
        file.write('1000' if is_first else '500')
