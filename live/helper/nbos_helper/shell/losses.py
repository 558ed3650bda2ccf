"""What this process lacks of the kernel's previous one, until stop.py has told the user.

The differences are saved, so neither a silent request nor another change of process hides them.
"""

from __future__ import annotations

import os
import sys
from typing import Any, NamedTuple

from ..kernel import HELPER
from ..problems import Problems
from ..process.ambient import AMBIENT, ambient_unit
from ..process.untested import take_caveat_notes
from ..process.world import listed
from ..support import adapter

LOST = 'lost with the old process: '
UNCHECKED = 'the kernel has a new process, which may differ from the old one: %s.'
# Kinds of pin whose loss the new process finds and words by itself.
SELF_REPORTED = frozenset('graph opaque changed cache setting import'.split())
MAX_TOLD = 50
PROCESS = os.urandom(8).hex()


class Cause(NamedTuple):
    # The old process had a pin for it, so an error or a request that ended the process named it.
    was_pinned: bool = False
    # Every further process would report the same, as for a class that no longer exists.
    is_lasting: bool = False


@adapter('losses')
class Losses:
    # The (kind, text) of the previous process's pins, until they are in `untold`.
    inherited: list[tuple[str, str]] = []
    # The kinds of pin that earlier processes had since the user's last cell.
    kinds: set[str] = set()
    # A sentence for the user → its `Cause`, as a plain tuple.
    untold: dict[str, tuple] = {}
    # The sentences of the last change of process.
    told: list[str] = []
    # Whether this process has loaded a state since the user's last cell.
    is_due = False
    # What the user has asked for or knows: '', 'pins' or 'all'.
    accepted = ''
    # How the previous process has died, if this host knows.
    exit = ''
    # Whether this process has loaded a state, and no cell has since named SQLite's `total_changes`.
    has_unread_counts = False

    @staticmethod
    def take() -> dict[str, Any]:
        pins = [(pin.kind, pin.line()) for pin in HELPER.pins]
        return {'process': PROCESS if pins else '', 'pins': pins, 'kinds': sorted(Losses.kinds),
                'untold': dict(Losses.untold), 'told': Losses.told}

    @staticmethod
    def give(value: dict[str, Any]) -> None:
        Losses.inherited = [] if value['process'] == PROCESS else value['pins']
        Losses.kinds = {*value['kinds'], *(kind for kind, _ in Losses.inherited)}
        Losses.untold, Losses.told = dict(value['untold']), value['told']


def after_loading(update: dict) -> None:
    Losses.is_due = True
    Losses.has_unread_counts = 'sqlite3' in sys.modules
    if update.get('keepsExcluded') or update.get('isSuccessor'):
        # The user has asked for an undo.
        Losses.accepted = 'all'


def add(sentences: list[str], cause: Cause) -> None:
    Losses.untold.update(dict.fromkeys(sentences, tuple(cause)))


def mark_told(notes: list[str]) -> list[str]:
    """Keeps a later process from stopping a cell for what these notes say. Returns them."""
    Losses.told = list(dict.fromkeys([*Losses.told, *notes]))[-MAX_TOLD:]
    return notes


def take_given(given: dict) -> None:
    """Takes the `losses` of a request: what only the agent or the gateway knows."""
    add(given.get('pinned', []), Cause(was_pinned=True))
    add(given.get('others', []), Cause())
    if Losses.accepted != 'all':
        Losses.accepted = given.get('accepted') or Losses.accepted
    Losses.exit = given.get('exit') or Losses.exit
    Losses.is_due |= bool(Losses.untold)


def keep_untold() -> None:
    """Call before a capture, which would forget what the previous process has lost."""
    if not Losses.is_due:
        return
    unchecked = [UNCHECKED % text for kind, text in Losses.inherited if kind == 'interpreter']
    lost = [text for kind, text in Losses.inherited if kind not in (*SELF_REPORTED, 'interpreter')]
    Losses.inherited = []
    if Losses.accepted == 'all':
        return
    add(unchecked, Cause(was_pinned=True))
    add([f'{LOST}{listed(lost, "; ")}.'] if lost else [], Cause(was_pinned=True))
    add(take_caveat_notes(with_waiting=True) + Problems.take_foreseen(), Cause(was_pinned=True))
    add(Problems.take_notes(), Cause(is_lasting=True))


def without_pins() -> list[dict]:
    """The unit which says that the running cell has itself reported the loss of its process."""
    value = AMBIENT.values['losses'] = {**Losses.take(), 'process': '', 'pins': []}
    return [ambient_unit('losses', value)]
