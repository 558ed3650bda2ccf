"""After `lazy import a.b`, the first use of `a.b` imports it, whichever name leads to `a`.

Python keeps that in the interpreter. `lazy import a.c` even rebinds the name `a`.
"""

from __future__ import annotations

import sys

from ..library_tables import LIBRARIES
from ..support import ABSENT, adapter
from ..wire import make_lazy_import
from .ambient import START


@adapter('lazy-submodules', early=True)
class LazySubmodules:
    """The dotted names that cells have imported lazily. A repeated import declares its own."""

    declared: set[str] = set()
    seen: set[str] = set()

    @staticmethod
    def take_new() -> set[str]:
        new = set(vars(sys).get('lazy_modules', ())) - LazySubmodules.seen
        LazySubmodules.seen |= new
        return new

    @staticmethod
    def look() -> None:
        new = LazySubmodules.take_new()
        if START['is_set_up']:
            LazySubmodules.declared.update(name for name in new if '.' in name)

    @staticmethod
    def skip() -> None:
        LazySubmodules.take_new()

    @staticmethod
    def take() -> list[str] | None:
        LazySubmodules.look()
        return sorted(LazySubmodules.declared) or ABSENT

    @staticmethod
    def give(value: list[str]) -> None:
        for name in set(value) - LazySubmodules.declared - sys.modules.keys():
            make_lazy_import(name, '', False)
        LazySubmodules.declared.update(value)


LIBRARIES.before_import.append(LazySubmodules.look)
LIBRARIES.after_import_or_reload.append(LazySubmodules.skip)
