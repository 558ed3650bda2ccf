"""Slow loads: what the main thread is doing, which the control thread asks; imports that hung."""

from __future__ import annotations

import contextlib
import sys
import threading
import time
from collections.abc import Collection, Iterator

from ..import_watch import is_import_frame


def load_progress() -> dict[str, object]:
    """A LoadProgress of agent/kernel/runtime.ts."""
    main = threading.main_thread().ident or 0
    return {'importing': module_in_import(main), 'cpuMs': int(cpu_seconds(main) * 1000)}


def module_in_import(thread: int) -> str:
    """The outermost module that the thread is importing, '' for none."""
    name = ''
    frame = sys._current_frames().get(thread)
    while frame is not None:
        if is_import_frame(frame):
            name = str(frame.f_locals.get('name', name))
        frame = frame.f_back
    return name


def cpu_seconds(thread: int) -> float:
    """Of that thread alone where the system can tell, because answering takes CPU time too."""
    if hasattr(time, 'pthread_getcpuclockid'):
        return time.clock_gettime(time.pthread_getcpuclockid(thread))
    return time.process_time() - time.thread_time()


class HungImports:
    """A finder for `sys.meta_path` that fails these imports at once."""

    def __init__(self, names: Collection[str]) -> None:
        self.names = names

    def find_spec(self, name: str, *_: object) -> None:
        if name in self.names:
            raise ImportError(
                f'importing {name} timed out twice (loadMs); to try again, import it in a cell',
                name=name)


@contextlib.contextmanager
def refusing_imports(names: Collection[str]) -> Iterator[None]:
    """Only the variables that need these modules are then missing. A cell may still import them."""
    finder = HungImports(names)
    if names:
        sys.meta_path.insert(0, finder)
    try:
        yield
    finally:
        if finder in sys.meta_path:
            sys.meta_path.remove(finder)
