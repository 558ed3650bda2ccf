"""Private tables in which libraries keep what the user registers, such as colormaps."""

from __future__ import annotations

from ..library_tables import LIBRARIES, Table
from ..naming import loaded
from ..support import PLACES


class Entries:
    """A place with the entries of one table that no import has put there."""

    def __init__(self, address: tuple[str, ...]) -> None:
        self.address = address
        self.table: Table | None = None

    def learn(self) -> None:
        if self.table is not None:
            return
        entries = loaded(self.address[0])
        for name in self.address[1:]:
            entries = getattr(entries, name, None)
        if isinstance(entries, dict):
            self.table = Table(self.address, entries, False)
            LIBRARIES.registries[self.table] = len(entries)

    def take(self) -> dict:
        if self.table is None:
            return {}
        return {key: each for key, each in self.table.entries.items()
                if self.table.at_import.get(key) is not each}

    def give(self, value: dict) -> None:
        if self.table is not None:
            self.table.entries.update(value)


def carry_entries(name: str, *address: str) -> None:
    """`address` is a module and the attributes that lead from it to the table."""
    PLACES[name] = Entries(address)
    LIBRARIES.before_import.append(PLACES[name].learn)
    LIBRARIES.after_import.append(PLACES[name].learn)
