"""Failures of the helper that may lose state. None may fail the user's cell, or go unreported.

Use these in place of a handler that catches every exception.
"""

from __future__ import annotations

ERROR_CHARS = 200
MAY_LOSE_SETTINGS = 'a change to a library could not be followed, and may be lost in a move'
UNRESTORED = (
    '%s could not be restored whole in this process (%s). Run the cells that set it up again.'
)
UNCACHED = ('these functions have lost their cached results in this process, so a call may '
            'return another value or object than before')


class ImportRefused(Exception):
    """See process/import_guard.py. No ImportError, which an importing module might handle."""

    def __init__(self, message: str, kind: str, module: str) -> None:
        super().__init__(message)
        self.kind, self.module = kind, module


class Problems:
    # The name of a place or an adapter → its error. An entry in `unsaved` pins the kernel.
    unsaved: dict[str, str] = {}
    # An entry here fails the verification, or becomes a note if this process runs a cell.
    unrestored: dict[str, str] = {}
    # A consequence → its error, or '' once the user has been told.
    others: dict[str, str] = {}
    # The cached functions that are in a note of this process.
    uncached: set[str] = set()
    # The entries of `others` that say what this process has, and a new one may lack.
    at_risk: set[str] = set()
    # The entries of `others` for which the previous process had a pin.
    foreseen: set[str] = {UNCACHED}

    @staticmethod
    def take_foreseen() -> list[str]:
        due = {what: error for what, error in Problems.others.items()
               if error and what in Problems.foreseen}
        Problems.others.update(dict.fromkeys(due, ''))
        return [f'{what} ({error}).' for what, error in due.items()]

    @staticmethod
    def take_notes() -> list[str]:
        notes = [UNRESTORED % each for each in Problems.unrestored.items()]
        notes += [f'{what} ({error}).' for what, error in Problems.others.items() if error]
        Problems.unrestored, Problems.others = {}, dict.fromkeys(Problems.others, '')
        return notes


def note_uncached(names: list[str]) -> None:
    """Adds to the one note that is due."""
    if fresh := [f'`{each}`' for each in names if each not in Problems.uncached]:
        Problems.uncached.update(names)
        Problems.others[UNCACHED] = ', '.join(filter(None, [Problems.others.get(UNCACHED), *fresh]))


def error_text(error: BaseException) -> str:
    if isinstance(error, ImportRefused):
        return str(error)
    return f'{type(error).__name__}: {error}'.partition('\n')[0][:ERROR_CHARS]


class Reporting:
    """A context that enters an exception in a table. A class, because each cell enters dozens."""

    def __init__(self, table: dict[str, str], name: str, entry: str = '') -> None:
        self.table, self.name, self.entry = table, name, entry

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> bool:
        if isinstance(error, Exception):
            self.table.setdefault(self.name, (self.entry and self.entry + ': ') + error_text(error))
        return isinstance(error, Exception)


def saving(name: str) -> Reporting:
    """A failure pins the kernel, until the next attempt under this name succeeds."""
    Problems.unsaved.pop(name, None)
    return Reporting(Problems.unsaved, name)


def restoring(name: str, entry: str = '') -> Reporting:
    return Reporting(Problems.unrestored, name, entry)


def noting(consequence: str) -> Reporting:
    """For a step that cannot be tried again. The user gets one note."""
    return Reporting(Problems.others, consequence)


def losing(consequence: str) -> Reporting:
    """As `noting`, for a step that follows state. Its failure also keeps the process."""
    Problems.at_risk.add(consequence)
    return noting(consequence)
