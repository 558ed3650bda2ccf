"""Callbacks and threads that look for a GPU without a lease, before CUDA has started.

They would find none, and compute on the CPU in silence.
"""

from __future__ import annotations

import threading

from ..kernel import on_main_thread
from ..notes import say
from .guard import GpuNeeded

IN_CALLBACK = 'this callback had no GPU. Use the widget again, and it gets one.'
IN_THREAD = ('a thread has looked for a GPU between cells, and finds none. Put a '
             'tensor on the GPU in a cell first; threads can then use it.')


class Unleased:
    # Whether a cell of this process has had a real GPU. If not, the user expects to run on the CPU.
    has_had_gpu = False
    # The threads in which a widget's callback is running.
    callbacks: list[threading.Thread] = []
    callbacks_need_gpu = False
    has_warned = False

    @staticmethod
    def note_look() -> None:
        __tracebackhide__ = True
        if not Unleased.has_had_gpu:
            return
        if threading.current_thread() in Unleased.callbacks:
            Unleased.callbacks_need_gpu = True
            raise GpuNeeded(IN_CALLBACK)
        if not on_main_thread() and not Unleased.has_warned:
            Unleased.has_warned = True
            say('gpu', IN_THREAD)
