"""reaper.py AGENT_PID COMMAND...: the parent of a kernel on a host without a writable cgroup.

As a subreaper it adopts the kernel's orphans. It kills them all when the kernel or the agent ends.
It prints the kernel's pid (or `!` and why the kernel cannot start), and later its wait status.
"""

import ctypes
import os
import sys

# The module `signal` imports `enum`, which would delay every kernel's start.
import _signal as signal

PR_SET_PDEATHSIG, PR_SET_CHILD_SUBREAPER = 1, 36
AWAITED = {signal.SIGCHLD, signal.SIGTERM}


def start(command: list) -> int:
    # Python may have added a locale to os.environ.
    with open('/proc/self/environ', 'rb') as file:
        variables = dict(each.split(b'=', 1) for each in file.read().split(b'\0') if each)
    return os.posix_spawnp(
        command[0], command, variables, file_actions=[(os.POSIX_SPAWN_DUP2, 2, 1)], setsid=True,
        setsigmask=(), setsigdef=(signal.SIGPIPE, signal.SIGXFSZ))


def wait_for(kernel: int) -> int:
    """Reaps adopted processes until the kernel has ended. Returns its wait status."""
    while True:
        pid, status = os.waitpid(-1, os.WNOHANG)
        if pid == kernel:
            return status
        if pid == 0 and signal.sigwait(AWAITED) == signal.SIGTERM:
            os.kill(kernel, signal.SIGKILL)


def kill_children() -> None:
    for pid in filter(str.isdigit, os.listdir('/proc')):
        try:
            with open(f'/proc/{pid}/stat', 'rb') as file:
                if int(file.read().rpartition(b')')[2].split()[1]) == os.getpid():
                    os.kill(int(pid), signal.SIGKILL)
        except (OSError, IndexError):
            continue


def end_all() -> None:
    """Each killed child hands its own children to this process."""
    try:
        while True:
            if os.waitpid(-1, os.WNOHANG)[0] == 0:
                kill_children()
                signal.sigtimedwait({signal.SIGCHLD}, 1)
    except ChildProcessError:
        return


def main(agent: int, command: list) -> None:
    signal.pthread_sigmask(signal.SIG_BLOCK, AWAITED)
    prctl = ctypes.CDLL(None).prctl
    prctl(PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0)
    if prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0 or os.getppid() != agent:
        return
    try:
        kernel = start(command)
    except OSError as error:
        print(f'!{error.strerror}', flush=True)
        return
    try:
        print(kernel, flush=True)
        print(wait_for(kernel), flush=True)
    finally:
        end_all()


main(int(sys.argv[1]), sys.argv[2:])
