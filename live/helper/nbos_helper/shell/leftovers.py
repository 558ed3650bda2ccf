"""When a cell last used a leftover, such as an autograd graph. The agent keeps the process for
some minutes after that."""

from __future__ import annotations

import time

from ..kernel import HELPER
from ..need.reach import names_in, units_reached
from ..origins import note_origins
from ..process.recorded import REGISTRY


class Leftovers:
    # Variable with a leftover → when a cell last used it, in seconds since the epoch.
    used_at: dict[str, float] = {}
    last_cell_at = 0.0


def names_used_by(code: str) -> frozenset[str] | None:
    """The names in a cell's text and in the functions that it can call. None stands for all."""
    names = names_in(code)
    if names is None:
        return None
    names = names.union(*(REGISTRY.units[each].globals for each in units_reached(REGISTRY, names)))
    return None if '*' in names else names


def note_leftover_uses(names: frozenset[str] | None) -> None:
    """Call at the end of a cell, with the names that it has used."""
    user_ns, Leftovers.last_cell_at = HELPER.shell.user_ns, time.time()
    values = list(user_ns.values()) if names is None else map(user_ns.get, names)
    note_origins(HELPER.cell.get('count', 0), values)
    for name in Leftovers.used_at:
        # Any cell may use the variables of a module.
        if names is None or name in names or name in REGISTRY.places:
            Leftovers.used_at[name] = Leftovers.last_cell_at


def take_leftovers(names: list[str]) -> None:
    """Call after a capture, with the variables that have leftovers. A new one counts as used."""
    Leftovers.used_at = {
        name: Leftovers.used_at.get(name, Leftovers.last_cell_at) for name in names}


def leftover_fields() -> dict[str, int]:
    """The `leftoversUsedAt` of live/protocol/wire/helper-process-report.ts."""
    times = Leftovers.used_at.values()
    return {'leftoversUsedAt': int(max(times) * 1000)} if times else {}
