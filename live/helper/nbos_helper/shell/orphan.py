"""A kernel whose agent is gone ends itself."""

import contextlib
import os
import signal
import sys
import threading
import time

from ..kernel import HELPER

ORPHAN_TICKS = 10


def start_orphan_timer():
    threading.Thread(target=watch_for_orphan, name='nbos-orphan', daemon=True).start()


def watch_for_orphan():
    """Counts ticks without a word from the agent.

    Ticks, not time: a process that was paused, or held by C code, had no chance to hear a word.
    """
    while True:
        limit_ms = HELPER.orphan_ms
        time.sleep((limit_ms or 1000) / 1000 / ORPHAN_TICKS)
        HELPER.silent_ticks += 1
        if limit_ms > 0 and HELPER.silent_ticks > ORPHAN_TICKS:
            say_why(limit_ms)
            end_process()


def say_why(limit_ms):
    """To what the process was started with: its own streams lead to its agent."""
    stream = getattr(sys.stderr, '_original_stdstream_copy', None)
    text = 'nbos: no word from its agent for %d s\n' % (limit_ms // 1000)
    with contextlib.suppress(OSError):
        os.write(stream if isinstance(stream, int) else 2, text.encode())


def end_process():
    """With all it started, when it leads a group of its own; nothing of the user's code runs."""
    if os.getpgid(0) == os.getpid():
        os.killpg(0, signal.SIGKILL)
    os.kill(os.getpid(), signal.SIGKILL)
