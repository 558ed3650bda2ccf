"""What this process lacks of the kernel's previous one, until stop.py has told every client.

The losses are saved, so neither a silent request nor another change of process hides them.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable
from typing import Any, NamedTuple

from ..kernel import HELPER
from ..loss import LEFTOVER, Loss
from ..problems import Problems
from ..process.ambient import AMBIENT, ambient_unit
from ..process.untested import opaque_losses
from ..support import adapter

# All calls of `nbos exec` together, and all other clients together. Each is told once.
AUDIENCES = ('exec', 'others')
# The kinds of pin for which a process of release 0.9.0 had the new process find the loss.
SELF_REPORTED = frozenset('graph opaque changed cache setting import'.split())
MAX_TOLD = 200
PROCESS = os.urandom(8).hex()


class Finding(NamedTuple):
    # The old process had a pin for it, so an error or a request that ended the process named it.
    was_pinned: bool = False
    # Every further process would report the same, as for a class that no longer exists.
    is_lasting: bool = False


class Report(NamedTuple):
    """The losses that one audience has not heard of."""

    # What ended the process, as a key of `EVENTS` in stop.py and a detail.
    event: tuple[str, str]
    # The execution count of the cell with which the other audience has heard.
    heard_at: int
    # loss → whether it stops a cell
    losses: dict[Loss, bool]


@adapter('losses')
class Losses:
    # The losses that the previous process's pins foretold, until they are in `fresh`.
    inherited: list[Loss] = []
    # The kinds of pin that earlier processes had since the user's last cell.
    pin_kinds: set[str] = set()
    # Found since the user's last cell.
    fresh: dict[Loss, Finding] = {}
    event = ('', '')
    reports: dict[str, Report] = {}
    # The losses of the last change of process.
    told: list[Loss] = []
    # The ids of the gateway's losses that have arrived. A restarted gateway may repeat them.
    given_ids: list[int] = []
    # Whether this process has loaded a state since the user's last cell.
    is_due = False
    # Whether it did so for an undo, which has itself said what differs.
    is_undone = False
    # What the user has asked for or knows: '', 'pins' or 'all'.
    accepted = ''
    # The audience that knows, or '' for both.
    accepted_by = ''
    # Whether this process has loaded a state, and no cell has since named SQLite's `total_changes`.
    has_unread_counts = False

    @staticmethod
    def take(with_pins: bool = True) -> dict[str, Any]:
        """Only plain tuples are saved. A standby of 0.9.0 reads the first five entries."""
        pins = HELPER.pins if with_pins else []
        return {
            'process': PROCESS if pins else '', 'pins': [(pin.kind, pin.line()) for pin in pins],
            'kinds': sorted(Losses.pin_kinds), 'untold': {}, 'told': [],
            'foretold': [tuple(pin.loss) for pin in pins if pin.loss],
            'fresh': {tuple(loss): tuple(each) for loss, each in Losses.fresh.items()},
            'event': Losses.event, 'last': list(map(tuple, Losses.told)), 'ids': Losses.given_ids,
            'reports': {who: (event, count, {tuple(loss): stops for loss, stops in losses.items()})
                        for who, (event, count, losses) in Losses.reports.items()},
        }

    @staticmethod
    def give(value: dict[str, Any]) -> None:
        value = value if 'foretold' in value else from_sentences(value)
        is_own = value['process'] == PROCESS
        Losses.inherited = [] if is_own else [Loss(*each) for each in value['foretold']]
        Losses.pin_kinds = {*value['kinds'], *(kind for kind, _ in value['pins'] if not is_own)}
        Losses.fresh = {Loss(*loss): Finding(*each) for loss, each in value['fresh'].items()}
        Losses.event, Losses.given_ids = value['event'], value['ids']
        Losses.told = [Loss(*each) for each in value['last']]
        Losses.reports = {
            who: Report(event, count, {Loss(*loss): stops for loss, stops in losses.items()})
            for who, (event, count, losses) in value['reports'].items()}


def from_sentences(value: dict[str, Any]) -> dict[str, Any]:
    """Release 0.9.0 did not record whether a placeholder stands for a value, so each one stops."""
    foretold = [('sentence', '', f'Lost with the old process: {text}.')
                for kind, text in value['pins'] if kind not in SELF_REPORTED]
    return {**value, 'foretold': foretold, 'event': ('', ''), 'last': [], 'ids': [], 'reports': {},
            'fresh': {('sentence', '', text): each for text, each in value['untold'].items()}}


def after_loading(update: dict) -> None:
    Losses.is_due = True
    Losses.has_unread_counts = 'sqlite3' in sys.modules
    if update.get('isStandby'):
        # Another process has run cells since.
        Losses.is_undone, Losses.accepted = False, ''
    Losses.is_undone |= bool(update.get('keepsExcluded') or update.get('isSuccessor'))


def add(losses: Iterable[Loss], finding: Finding) -> None:
    Losses.fresh.update((loss, finding) for loss in losses if loss.kind != LEFTOVER)


def mark_told(losses: list[Loss]) -> list[Loss]:
    """Keeps a later process from stopping a cell for these losses. Returns them."""
    Losses.told = list(dict.fromkeys([*Losses.told, *losses]))[-MAX_TOLD:]
    return losses


def take_given(given: dict) -> None:
    """Takes the `losses` of a request: what only the agent or the gateway knows."""
    for each in given.get('lost', ()):
        if each.get('id') not in Losses.given_ids:
            loss = Loss(each['cause'], each.get('subject', ''), each.get('detail', ''))
            add([loss], Finding(was_pinned=bool(each.get('wasPinned'))))
    ids = [each['id'] for each in given.get('lost', ()) if 'id' in each]
    Losses.given_ids = ids or Losses.given_ids
    if Losses.accepted != 'all' and given.get('accepted'):
        Losses.accepted, Losses.accepted_by = given['accepted'], given.get('acceptedBy', '')
    Losses.is_due |= bool(Losses.fresh)
    if Losses.is_due and not Losses.event[0]:
        Losses.event = given.get('event', ''), given.get('exit', '')


def keep_untold() -> None:
    """Call before a capture, which would forget what the previous process has lost."""
    if not Losses.is_due:
        return
    inherited, Losses.inherited = Losses.inherited, []
    if not Losses.is_undone:
        foreseen = [*inherited, *opaque_losses(with_waiting=True), *Problems.take_foreseen()]
        add(foreseen, Finding(was_pinned=True))
        add(Problems.take_losses(), Finding(is_lasting=True))


def unit_if_changed(with_pins: bool) -> list[dict]:
    """For a cell that is not saved. Without pins, the cell has itself reported their loss."""
    keep_untold()
    value = Losses.take(with_pins)
    if value == AMBIENT.values.get('losses'):
        return []
    AMBIENT.values['losses'] = value
    return [ambient_unit('losses', value)]
