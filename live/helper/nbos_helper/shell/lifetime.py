"""Tells Linux when to kill this process. No Python code takes part in the killing."""

import contextlib
import fcntl
import os
import signal
import socket
import threading

# Docker stops a kernel's container with this signal. Keep it in sync with
# live/agent/container/agent-liveness-socket.ts.
STOP_SIGNAL = 37


class Lifeline:
    descriptor = -1
    # `mask` is the set of signals that a thread had blocked before it began to fork.
    forking = threading.local()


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
        Lifeline.descriptor = lifeline.detach()
    signal.signal(STOP_SIGNAL, report_stop)
    # With `live-restore`, Docker stops no container at a reboot, and every process gets SIGTERM.
    if signal.getsignal(signal.SIGTERM) == signal.SIG_DFL:
        signal.signal(signal.SIGTERM, report_stop)
        os.register_at_fork(before=hold_sigterm, after_in_parent=release_sigterm,
                            after_in_child=let_sigterm_kill)


def report_stop(*_: object) -> None:
    with contextlib.suppress(OSError):
        os.write(Lifeline.descriptor, b'.')


def hold_sigterm() -> None:
    """Python would drop a SIGTERM that reaches a new child before its handler is reset."""
    Lifeline.forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})


def release_sigterm() -> None:
    signal.pthread_sigmask(signal.SIG_SETMASK, Lifeline.forking.mask)


def let_sigterm_kill() -> None:
    """A forked worker must end on SIGTERM, which is how multiprocessing ends it."""
    if signal.getsignal(signal.SIGTERM) is report_stop:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
    release_sigterm()


def volunteer_for_oom_killer(is_first: bool) -> None:
    """Puts this process before the host's services when memory runs out. Needs no privilege.

    Ordinary kernels take the middle of the scale, so that a job can subtract its memory request.
    """
    with contextlib.suppress(OSError), open('/proc/self/oom_score_adj', 'w') as file:
        file.write('1000' if is_first else '500')
