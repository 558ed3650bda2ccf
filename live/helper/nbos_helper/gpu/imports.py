"""Imports that look for a GPU, and keep the answer: bitsandbytes, DeepSpeed, Unsloth.

A new process puts them off until its first lease. Some run without a lease all the same, on a
standby that imports ahead or verifies. Such a process is replaced before a cell with a GPU.
"""

from __future__ import annotations

import contextlib
import importlib
import sys
from collections.abc import Iterable, Iterator, Sequence

from ..wire.cards import NeedsCards

# These ask for a GPU each time that they need one, or never.
NEVER_WAIT = frozenset(('torch', 'numpy', *getattr(sys, 'stdlib_module_names', ())))


def modules_in_import() -> list[str]:
    """The modules whose top level this thread is running, innermost first."""
    names, frame = [], sys._getframe()
    while frame := frame.f_back:
        if frame.f_code.co_name == '<module>':
            name = getattr(frame.f_globals.get('__spec__'), 'name', None)
            if name is not None and name == frame.f_globals.get('__name__'):
                names.append(name)
    return names


def may_wait(module: str) -> bool:
    return module.partition('.')[0] not in NEVER_WAIT


class GpuImports:
    """There is one, `GPU_IMPORTS`."""

    def __init__(self) -> None:
        # Module that has looked → whether it had a lease then. This is part of the saved state.
        self.had_gpu: dict[str, bool] = {}
        # Modules that have looked without a lease in this process.
        self.found_none: set[str] = set()
        # Modules that wait for a lease, in the order of their first import.
        self.waiting: dict[str, None] = {}
        self.is_in_cell = False

    def note_look(self, has_lease: bool) -> None:
        names = modules_in_import()
        if not names or not may_wait(names[0]):
            return
        for name in filter(may_wait, names):
            if has_lease:
                self.had_gpu[name] = True
                self.found_none.discard(name)
            else:
                self.found_none.add(name)
                if self.is_in_cell:
                    self.had_gpu.setdefault(name, False)

    def misled(self) -> set[str]:
        """The packages that found no GPU here, and may have found one at their first import."""
        return {name.partition('.')[0] for name in self.found_none.copy()
                if self.had_gpu.get(name, True)}

    def put_off(self, missing: Sequence[str], has_lease: bool) -> list[str]:
        """Returns the modules to import now. All after a waiting one wait: they may import it."""
        self.waiting = {}
        for name in () if has_lease else filter(may_wait, missing):
            if self.waiting or self.had_gpu.get(name):
                self.waiting[name] = None
        return [name for name in missing if name not in self.waiting]

    def import_now(self, names: Iterable[str]) -> None:
        """For waiting modules with saved values, which the next record would otherwise drop."""
        for name in dict.fromkeys(names):
            if name in self.waiting:
                with contextlib.suppress(BaseException):
                    importlib.import_module(name)

    def find_spec(self, name: str, *_: object) -> None:
        # An import that has begun must finish, because few modules can run twice.
        if name in self.waiting and not modules_in_import():
            raise NeedsCards(1)

    @contextlib.contextmanager
    def refused(self, applies: bool = True) -> Iterator[None]:
        """Inside, importing a waiting module raises NeedsCards."""
        applies = applies and bool(self.waiting)
        if applies:
            sys.meta_path.insert(0, self)
        try:
            yield
        finally:
            if applies:
                sys.meta_path.remove(self)


GPU_IMPORTS = GpuImports()
