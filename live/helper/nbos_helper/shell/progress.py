"""What the main thread is doing while it loads variables. The control thread asks this."""

from __future__ import annotations

import sys
import threading
import time


def load_progress() -> dict[str, object]:
    """A LoadProgress of agent/kernel/runtime.ts."""
    main = threading.main_thread().ident or 0
    return {'importing': module_in_import(main), 'cpuMs': int(cpu_seconds(main) * 1000)}


def module_in_import(thread: int) -> str:
    """The outermost module that the thread is importing, '' for none."""
    name = ''
    frame = sys._current_frames().get(thread)
    while frame is not None:
        code = frame.f_code
        if code.co_name == '_find_and_load' and 'importlib' in code.co_filename:
            name = str(frame.f_locals.get('name', name))
        frame = frame.f_back
    return name


def cpu_seconds(thread: int) -> float:
    """Of that thread alone where the system can tell, because answering takes CPU time too."""
    if hasattr(time, 'pthread_getcpuclockid'):
        return time.clock_gettime(time.pthread_getcpuclockid(thread))
    return time.process_time() - time.thread_time()
