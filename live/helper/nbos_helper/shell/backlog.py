"""Which cells are not saved yet, and when they are.

A small state is saved with its cell. Otherwise the cell is *put off*, and the saved state is that
of an earlier cell, whole. That happens when the capture exceeds the budget that the agent gave the
cell. A `collect` in the next pause repeats it, and gives way when the user needs the kernel.

Before a process is parked, its GPU state is copied to host memory, and a later `collect` hashes and
writes it. If that `collect` gives way to the user, the copies are dropped once the GPU's memory
may have changed.
"""

from __future__ import annotations

import time
from typing import Any

from ..budget import Limit, PutOff
from ..gpu.cards import CARDS
from ..gpu.copies import Copies
from ..kernel import HELPER
from ..need.reach import names_in, units_reached
from ..room import NO_DISK
from .pins import Pin

# Keep this wording: agents and gateways of 0.2 recognize the pin by it.
LAG = 'the saved state lags: '
# A capture between cells may run this long even if a cell waits, so that a small state gets saved.
GRACE_SECONDS = 0.05
# After a slow save, a cell tries to save only this share of the usual amount of GPU state.
SLOW_SAVE_SHARE = 1 / 8
# GPU state that a cell has not named is compared at once if it fits into this share of the budget.
UNNAMED_SHARE = 1 / 4
SCALARS = (int, float, str, bool, bytes, type(None))


class Pauses:
    """The agent numbers the pauses in which it asks for a `collect`."""

    # The last pause that has ended. It may end before the shell has read its request.
    ended = 0

    @staticmethod
    def limit(pause: dict | None) -> Limit | None:
        if pause is None:
            return None
        seconds = max(pause['insistMs'] / 1000, GRACE_SECONDS)
        return Limit(seconds, is_awaited=lambda: Pauses.ended >= pause['number'])

    @staticmethod
    def end(content: dict) -> dict:
        Pauses.ended = max(Pauses.ended, content['number'])
        return {}


def size_of(registry: Any, unit_ids: set[str]) -> int:
    """The total size in bytes, at their last save, of the GPU units among `unit_ids`."""
    return sum(each.nbytes for each in map(registry.units.get, unit_ids) if each and each.cards)


def names_of(registry: Any, unit_ids: set[str]) -> frozenset[str]:
    records = filter(None, map(registry.units.get, unit_ids))
    return frozenset(name for each in records for kind, name in each.roots if kind == 'n')


def note_failure(copies: Copies) -> None:
    CARDS.notes.append(f'the values on the GPU could not be saved ({copies.error}).')


class Backlog:
    """Tracks the changes in this process that may be unsaved. The only instance is `BACKLOG`."""

    def __init__(self) -> None:
        # Execution counts of the first and the last cell that is not saved; empty for none.
        self.cells: tuple[int, ...] = ()
        # Whether unread GPU state has put off the save, and whether an unsaved cell had a lease.
        self.is_on_cards = self.had_lease = False
        # The largest budget, in seconds, that was too small to save the unsaved cells.
        self.failed_seconds = 0.0
        # How long the last `collect` took that saved cells which had been put off.
        self.late_seconds = 0.0
        # After an error, cells have no budget until a capture succeeds, so that they report it.
        self.has_failed = False
        # Ids of the units that those cells, and the running one, can have touched.
        self.reached: set[str] = set()
        # Ids of units that no cell has named, but that a library or a thread may have changed.
        self.unchecked: set[str] = set()
        # Ids of the GPU units that the disk had no room for.
        self.held_back: set[str] = set()
        # Copies made at the end of the last cell.
        self.copies: Copies | None = None
        self.began = 0.0
        # The text of the running cell.
        self.code = ''

    def begin_cell(self, registry: Any, code: str) -> None:
        self.began, self.code = time.monotonic(), code
        self.before_user_code()
        on_cards = {key for key, record in registry.index.notable.items() if record.cards}
        # Without a lease, a cell can still change the values of a process that is not parked.
        if not on_cards or not (CARDS.lease or (CARDS.has_started and not CARDS.is_parked)):
            return
        names = names_in(code)
        if CARDS.lease:
            self.reached |= units_reached(registry, names)
        values = map(HELPER.shell.user_ns.get, names or ())
        has_threads = HELPER.foreign or any(pin.kind == 'activity' for pin in HELPER.pins)
        if has_threads or 'import' in code or any(type(each) not in SCALARS for each in values):
            self.unchecked |= {key for key in on_cards if not registry.units[key].is_waiting}

    def before_user_code(self) -> None:
        """Drops the copies that the code could outdate. A parked process keeps its copies: its GPU
        memory cannot change, and cannot be read again either."""
        if not CARDS.is_parked:
            self.copies = None

    def for_cell(self, registry: Any, cell: dict) -> tuple[Copies, Limit | None]:
        """Raises PutOff when the cell is too short to pay for saving those before it."""
        ran_seconds = time.monotonic() - self.began
        if CARDS.lease:
            # The GPU can be read again, so a pause can save what a parked process could not.
            self.is_on_cards = False
        if self.copies is not None or self.is_on_cards:
            raise PutOff
        copies = Copies(self.reached, may_stage=True)
        budget = cell.get('budget')
        # Otherwise a cell that ends with `nbos.save()` would count as unsaved.
        if budget is None or self.has_failed or cell.get('hasSaved'):
            self.reach_unchecked(registry, float('inf'))
            return copies, None
        seconds = max(budget['leastMs'] / 1000, budget['share'] * ran_seconds)
        if seconds < 2 * self.failed_seconds:
            raise PutOff
        self.failed_seconds = seconds
        limit = Limit(seconds)
        # Copying has its own cost, so do not begin with GPU state that is known to be too large.
        if self.is_too_large(registry, limit):
            raise PutOff
        self.reach_unchecked(registry, UNNAMED_SHARE * limit.buffer_bytes)
        return copies, limit

    def reach_unchecked(self, registry: Any, max_bytes: float) -> None:
        if CARDS.lease and size_of(registry, self.reached | self.unchecked) <= max_bytes:
            self.reached.update(self.unchecked)

    def unchecked_names(self, registry: Any) -> list[str]:
        return sorted(names_of(registry, self.unchecked))

    def is_too_large(self, registry: Any, limit: Limit) -> bool:
        """Whether saving the GPU state that the cell can have touched would exceed the limit."""
        # A save in a pause may have found its copies ready, which is about half of the work.
        was_slow = 2 * self.late_seconds > limit.seconds
        share = SLOW_SAVE_SHARE if was_slow else 1
        return size_of(registry, self.reached) > share * limit.buffer_bytes

    def can_check(self) -> bool:
        """Whether a pause should compare unchecked units. The agent then opens the GPUs for it."""
        return bool(self.unchecked) and not CARDS.is_parked and self.copies is None

    def for_collect(self, is_flush: bool, is_pause: bool = False) -> Copies:
        """Raises PutOff if unsaved large GPU state has no copy in host memory, unless flushing."""
        if self.is_on_cards and self.copies is None and not is_flush:
            raise PutOff
        wanted = self.reached | self.retried()
        checks = is_flush or is_pause and self.can_check()
        return self.for_units(wanted | self.unchecked if checks else wanted)

    def retried(self) -> set[str]:
        """The held-back units, if they can be read now: from the GPU, or from their copies."""
        return set() if CARDS.is_parked and self.copies is None else self.held_back

    def for_units(self, wanted: set[str] | None) -> Copies:
        """The `Copies` for capturing the GPU units `wanted` (None: all). Reuses existing copies."""
        # A callback in another thread may drop the copies at any time.
        copies = self.copies
        return Copies(wanted, staged=copies and copies.staged)

    def for_copy(self) -> Copies:
        """A capture that is put off from its start only copies: it hashes and writes nothing."""
        copies = self.for_collect(is_flush=True)
        copies.may_stage = copies.is_put_off = True
        return copies

    def copied(self, copies: Copies) -> None:
        if not copies.error:
            self.reached |= self.unchecked
            self.copies = copies

    def saved(self, registry: Any, copies: Copies, goes_on: bool) -> None:
        """`goes_on`: the cell still runs, and may touch any unit again."""
        self.unchecked = set() if copies.wanted is None else self.unchecked - copies.wanted
        self.reached = set(registry.units) if goes_on and CARDS.lease else set()
        self.cells, self.failed_seconds = (), 0.0
        self.held_back = {key for key, record in registry.index.notable.items()
                          if record.cards and NO_DISK in record.reasons.values()}
        # A parked process can save its held-back units only from their copies.
        if not (self.held_back and self.copies and self.copies.is_complete):
            self.copies = None
        self.is_on_cards = self.had_lease = self.has_failed = False

    def put_off(self, count: int, copies: Copies | None) -> None:
        """`copies` is None if no capture was tried."""
        self.cells = (self.cells[0] if self.cells else count, count)
        self.had_lease |= bool(CARDS.lease)
        if copies is None or not copies.is_put_off:
            return
        self.is_on_cards = True
        if copies.error:
            note_failure(copies)
        elif copies.may_stage:
            self.copies = copies

    def cards_failed(self, copies: Copies | None) -> None:
        """Call when a `collect` could not read GPU memory."""
        if copies is not None and copies.error:
            note_failure(copies)
        self.copies, self.is_on_cards = None, bool(self.cells)

    def may_need_cards(self, registry: Any) -> bool:
        """Whether the unsaved cells may have created a value that refers to GPU memory."""
        return self.is_on_cards or bool(self.cells) and (
            CARDS.has_started or any(each.cards for each in registry.index.notable.values()))

    def need(self) -> str:
        """See `unsaved` of `CudaFacts` in live/agent/kernel/kernel-gpu-operations.ts."""
        if (copies := self.copies) is not None:
            is_all = copies.is_complete and self.unchecked <= self.reached
            return 'copied' if is_all else 'partly-copied'
        if self.is_on_cards:
            return 'cells'
        if self.cells and CARDS.has_started:
            return 'until-pause'
        return 'unchecked' if self.unchecked or self.retried() else 'nothing'

    def lag(self) -> list[Pin]:
        """The pin for cells that are not saved yet."""
        return [Pin('lag', '', LAG + self.named_cells())] if self.cells else []

    def named_cells(self) -> str:
        first, last = self.cells
        return f'cell {first}' if first == last else f'cells {first} to {last}'


BACKLOG = Backlog()
