"""Failures of the helper that may lose state. None may fail the user's cell, or go unreported.

Use these in place of a handler that catches every exception.
"""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterator

from .loss import Loss

ERROR_CHARS = 200
MAY_LOSE_SETTINGS = 'a change to a library could not be followed, and may be lost in a move'
# The causes of losses for which the previous process had a pin.
FORESEEN = ('cache', 'made anew')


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
    # The entries of `others` that say what this process has, and a new one may lack.
    at_risk: set[str] = set()
    # What loading the state could not bring back → whether the user has been told.
    found: dict[Loss, bool] = {}
    # The key of `loading_of`, and for each entry of `found` the keys under which it was noted.
    loading = ''
    sources: dict[Loss, set[str]] = {}

    @staticmethod
    def forget_loading_of(keys: Collection[str]) -> None:
        """Forgets the losses from loading a unit's earlier version, once that is replaced."""
        for key in keys:
            Problems.unrestored.pop(key, None)
        for loss, sources in list(Problems.sources.items()):
            sources.difference_update(keys)
            if not sources:
                del Problems.sources[loss]
                if not Problems.found.get(loss, True):
                    del Problems.found[loss]

    @staticmethod
    def take_foreseen() -> list[Loss]:
        due = [loss for loss, is_told in Problems.found.items()
               if not is_told and loss.cause in FORESEEN]
        Problems.found.update(dict.fromkeys(due, True))
        return due

    @staticmethod
    def take_losses() -> list[Loss]:
        due = [Loss('unrestored', *each) for each in Problems.unrestored.items()]
        due += [Loss('failure', what, error) for what, error in Problems.others.items() if error]
        due += [loss for loss, is_told in Problems.found.items() if not is_told]
        Problems.unrestored, Problems.others = {}, dict.fromkeys(Problems.others, '')
        Problems.found = dict.fromkeys(Problems.found, True)
        return due


def note_loss(cause: str, subject: str, detail: str = '') -> None:
    """The user is told once in this process."""
    loss = Loss(cause, subject, detail)
    Problems.found.setdefault(loss, False)
    if Problems.loading:
        Problems.sources.setdefault(loss, set()).add(Problems.loading)


@contextlib.contextmanager
def loading_of(key: str) -> Iterator[None]:
    """Ties the losses that are noted inside to the id of a unit, or to the name of a place."""
    before, Problems.loading = Problems.loading, key
    try:
        yield
    finally:
        Problems.loading = before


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
