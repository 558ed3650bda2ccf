"""When the state on the cards is saved.

A small state is saved with its cell. A large one is only copied to host memory while the cell has
its lease, and a later `collect` hashes and writes it. Where that takes too large a share of the
time, the cell is not saved at all. The saved state is then that of an earlier cell, whole.
"""

from __future__ import annotations

import sys
import time
from typing import Any

from ..gpu.cards import CARDS
from ..gpu.copies import Copies, PutOff
from ..kernel import HELPER
from ..need.reach import names_in, units_reached

# Keep this wording: agents and gateways of 0.2 recognize the pin by it.
LAG = 'the saved state lags: '
SCALARS = (int, float, str, bool, bytes, type(None))


class Backlog:
    """What the cards may hold that no record has. There is one, `BACKLOG`."""

    def __init__(self) -> None:
        # Execution counts of the first and the last cell that is not saved; empty for none.
        self.cells: tuple[int, ...] = ()
        # Ids of the units that those cells, and the running one, can have touched.
        self.reached: set[str] = set()
        # Ids of units that no cell has named, but that a library or a thread may have changed.
        self.unchecked: set[str] = set()
        # Copies made at the end of the last cell.
        self.copies: Copies | None = None
        self.began = 0.0
        # The text of the running cell.
        self.code = ''

    def begin_cell(self, registry: Any, code: str) -> None:
        self.copies, self.began, self.code = None, time.monotonic(), code
        on_cards = {key for key, record in registry.index.notable.items() if record.cards}
        # Without a lease, a cell can still change the values of a process that is not parked.
        if not on_cards or not (CARDS.lease or (CARDS.has_started and not CARDS.is_parked)):
            return
        names = names_in(code)
        if CARDS.lease:
            self.reached |= units_reached(registry, names)
        values = map(HELPER.shell.user_ns.get, names or ())
        has_threads = HELPER.foreign or any(kind == 'activity' for kind, _ in HELPER.pins)
        if has_threads or 'import' in code or any(type(each) not in SCALARS for each in values):
            self.unchecked |= {key for key in on_cards if not registry.units[key].is_waiting}

    def for_cell(self, cell: dict) -> Copies:
        """Raises PutOff when the cell is too short to pay for saving those before it."""
        is_due = (time.monotonic() - self.began) * 1000 >= cell.get('saveAfterMs', 0)
        if self.cells and not (is_due and CARDS.lease):
            raise PutOff
        return Copies(self.reached, cell.get('syncBytes', sys.maxsize), may_stage=is_due)

    def for_collect(self, is_flush: bool) -> Copies:
        """Raises PutOff when cells are not saved, and their turn has not come."""
        if self.cells and self.copies is None and not is_flush:
            raise PutOff
        wanted = self.reached | self.unchecked if is_flush else self.reached
        return Copies(wanted, staged=self.copies and self.copies.staged)

    def saved(self, registry: Any, copies: Copies, goes_on: bool) -> None:
        """`goes_on`: the cell still runs, and may touch any unit again."""
        self.unchecked = set() if copies.wanted is None else self.unchecked - copies.wanted
        self.reached = set(registry.units) if goes_on and CARDS.lease else set()
        self.cells, self.copies = (), None

    def put_off(self, count: int, copies: Copies | None) -> None:
        self.cells = (self.cells[0] if self.cells else count, count)
        if copies is not None and copies.error:
            CARDS.notes.append(f'the values on the GPU could not be saved ({copies.error}).')
        elif copies is not None and copies.may_stage:
            self.copies = copies

    def need(self) -> str:
        """See `unsaved` of `CudaFacts` in live/agent/kernel/cuda.ts."""
        if self.cells and self.copies is None:
            return 'cells'
        if self.copies is not None:
            is_all = self.copies.is_complete and self.unchecked <= self.reached
            return 'copied' if is_all else 'partly-copied'
        return 'unchecked' if self.unchecked else 'nothing'

    def lag(self) -> list[tuple[str, str]]:
        """The pin for cells that are not saved yet, as (kind, reason)."""
        return [('lag', LAG + self.named_cells())] if self.cells else []

    def named_cells(self) -> str:
        first, last = self.cells
        return f'cell {first}' if first == last else f'cells {first} to {last}'


BACKLOG = Backlog()
