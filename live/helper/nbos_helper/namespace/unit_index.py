"""What each capture needs to know of all units, kept up to date as units change."""

from __future__ import annotations

from typing import Any

# In a kernel's log, a unit takes as much room as so many buffers.
UNIT_PIECES = 4


class UnitIndex:
    """Spares a capture the loops over all units, of which `Out` alone can have a thousand."""

    def __init__(self) -> None:
        # Sums over the units that travel.
        self.nbytes = 0
        self.pieces = 0
        # unit id -> what it adds to those sums
        self.counted: dict[str, tuple[int, int]] = {}
        # unit id -> record, of units with GPU state, buffers, files or problems; see `update`
        self.notable: dict[str, Any] = {}
        # unit id -> record, of the units that this process has not loaded
        self.unloaded: dict[str, Any] = {}

    def update(self, record: Any) -> None:
        """Call for a new record, and after changing any field that this method reads."""
        self.remove(record.id)
        if record.travels:
            pieces = UNIT_PIECES + len(record.hashes)
            self.counted[record.id] = record.nbytes, pieces
            self.nbytes += record.nbytes
            self.pieces += pieces
        if (record.reasons or record.cards or record.hashes or record.files or record.unloaded
                or not record.has_names):
            self.notable[record.id] = record
        if record.unloaded:
            self.unloaded[record.id] = record

    def copy(self) -> UnitIndex:
        other = UnitIndex()
        other.nbytes, other.pieces = self.nbytes, self.pieces
        other.counted, other.notable = self.counted.copy(), self.notable.copy()
        other.unloaded = self.unloaded.copy()
        return other

    def remove(self, unit_id: str) -> None:
        nbytes, pieces = self.counted.pop(unit_id, (0, 0))
        self.nbytes -= nbytes
        self.pieces -= pieces
        self.notable.pop(unit_id, None)
        self.unloaded.pop(unit_id, None)
