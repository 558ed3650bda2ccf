"""Stops the first cell after a silent loss, and gives a note on other losses.

For a silent loss a note would come too late: that cell may save an older model over a good one.
"""

from __future__ import annotations

from ..kernel import HELPER
from ..loss import SILENT, Loss, sentences
from ..namespace.registry import unreplicated_names
from ..notes import say
from ..problems import noting
from ..process.links import take_stale_uses
from ..process.recorded import REGISTRY
from ..process.set_up import Unrepeated
from ..process.world import take_world_losses
from ..verify.failures import take_damaged
from .losses import AUDIENCES, MAX_TOLD, Finding, Losses, Report, add, keep_untold
from .unloaded import take_unloaded_losses

ERROR_NAME = 'StateChanged'
# The keys are the `ProcessEnding`s of live/protocol/log/entries.ts.
EVENTS = {
    'crash': 'your kernel crashed',
    'restart': 'the server restarted',
    'host-lost': "your notebook's server was lost",
    'hibernation': 'your notebook hibernated',
    'move': 'your notebook moved to another server',
}
OTHER_EVENT = 'your kernel got a new process'
HEAD = '%s, and not everything came back. This cell has not run.'
HEARD = 'Another client was told with cell [%d], and may have dealt with it since.'
REST = 'Everything else is back. '
TAIL = 'To go on as it is, run this cell again.'


def is_users_cell(request: dict, cell: dict) -> bool:
    """Frontends and their extensions also send requests, whose errors nobody sees."""
    is_shown = request.get('store_history', True) or HELPER.is_watched
    has_code = bool(str(request.get('code', '')).strip())
    return bool(is_shown and has_code and not request.get('silent') and not cell.get('isUnseen'))


def find_losses(is_after_undo: bool) -> None:
    keep_untold()
    if Losses.is_undone:
        return
    with noting('the saved state could not be compared with this process'):
        add(take_damaged(REGISTRY) + Unrepeated.take_losses(), Finding(was_pinned=True))
        # An undo says that modules keep their edits. It leaves variables unloaded only if the
        # user insists.
        add(take_world_losses(), Finding(is_after_undo or 'changed' in Losses.pin_kinds))
        is_foreseen = is_after_undo or bool(Losses.pin_kinds & {'import', 'unverified'})
        add(take_unloaded_losses(), Finding(is_foreseen, is_lasting=True))
    REGISTRY.newly_loaded.clear()


def add_to_reports(listener: str, cell: dict) -> None:
    """Sorts the fresh losses for each audience. `listener` is the audience of this cell."""
    given = cell.get('losses') or {}
    find_losses(bool(given.get('isAfterUndo')))
    is_named = Losses.accepted == 'pins' and Losses.accepted_by
    for who in AUDIENCES:
        losses = {}
        for loss, finding in Losses.fresh.items():
            # A policy that ends the process after every cell would otherwise stop every other one.
            recurs = finding.is_lasting or finding.was_pinned and given.get('isPerCell')
            is_accepted = Losses.accepted == 'all' or Losses.accepted and finding.was_pinned
            is_accepted = is_accepted and Losses.accepted_by in ('', who)
            # The error of a cell that ended with its process has named that process's pins,
            # and an undo has named the values that it gave up.
            was_said = is_named or given.get('isAfterUndo') and loss.kind != SILENT
            if not (is_accepted or recurs and loss in Losses.told):
                losses[loss] = loss.kind == SILENT
            elif who == listener and not (is_accepted and was_said):
                losses[loss] = False
        if losses:
            earlier = Losses.reports.get(who, Report(Losses.event, 0, {})).losses
            losses = {**earlier, **losses, **{loss: True for loss in earlier if earlier[loss]}}
            count = 0 if who == listener else cell.get('count', 0)
            Losses.reports[who] = Report(Losses.event, count, dict([*losses.items()][-MAX_TOLD:]))
    Losses.told, Losses.fresh, Losses.pin_kinds = list(Losses.fresh), {}, set()
    Losses.is_due = Losses.is_undone = False


def without_remade(losses: dict[Loss, bool]) -> dict[Loss, bool]:
    """Leaves out the variables that have no placeholder any more."""
    lacking = {each['name'] for each in unreplicated_names(REGISTRY) if each.get('isGone')}
    return {loss: stops for loss, stops in losses.items()
            if loss.cause != 'placeholder' or loss.subject in lacking}


def take_reset_counts(code: str) -> list[Loss]:
    """An SQLite connection keeps the process for its count only once the user's code reads that."""
    if not Losses.has_unread_counts or '.total_changes' not in code:
        return []
    Losses.has_unread_counts = False
    return [Loss('changes count')]


def event_text(event: tuple[str, str]) -> str:
    return EVENTS.get(event[0], OTHER_EVENT) + (f' ({event[1]})' if event[1] else '')


def capitalized(text: str) -> str:
    return text[0].upper() + text[1:]


def stopping_error(code: str, cell: dict) -> dict | None:
    """The content of the error with which a cell of the user's must end instead of running."""
    listener = 'exec' if cell.get('guest') else 'others'
    if Losses.is_due:
        add_to_reports(listener, cell)
    Losses.accepted, Losses.accepted_by, Losses.event = '', '', ('', '')
    event, count, losses = Losses.reports.pop(listener, Report(('', ''), 0, {}))
    losses = losses and without_remade(losses)
    if not any(losses.values()):
        if losses:
            first, *others = sentences(losses)
            say('variables', f'{event_text(event)}. {capitalized(first)}', *others)
        count, losses = 0, dict.fromkeys(take_stale_uses(code) or take_reset_counts(code), True)
        if not losses:
            return None
    head = HEAD % event_text(event)
    rest = '' if any(loss.cause == 'everything' for loss in losses) else REST
    ordered = sorted(losses, key=lambda loss: loss.kind != SILENT)
    lines = [capitalized(head), *(f'- {capitalized(text)}' for text in sentences(ordered)),
             *([HEARD % count] if count else []), rest + TAIL]
    return {'ename': ERROR_NAME, 'evalue': '\n'.join(lines),
            'traceback': [f'{ERROR_NAME}: {lines[0]}', *lines[1:]]}
