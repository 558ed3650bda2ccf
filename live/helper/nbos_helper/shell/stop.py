"""Stops the user's first cell in a process that differs from the kernel's previous one.

A note would come too late, because that cell may save an older model over a good checkpoint.
"""

from __future__ import annotations

from ..kernel import HELPER
from ..problems import noting
from ..process.links import take_stale_uses
from ..process.recorded import REGISTRY
from ..process.set_up import Unrepeated
from ..process.world import take_change_notes
from .losses import LOST, Cause, Losses, add, keep_untold
from .told import Told
from .unloaded import take_unloaded_notes

# Keep in sync with live/protocol/log/stop-on-error.ts.
ERROR_NAME = 'StateChanged'
HEAD = 'This cell did not run, because the kernel is not as you left it:'
RESET_COUNTS = 'the total_changes of a restored SQLite connection has started at 0 again.'
TAIL = 'Check whether that matters. To go on as it is, run the cell again.'


def is_users_cell(request: dict, cell: dict) -> bool:
    """Frontends and their extensions also send requests, whose errors nobody sees."""
    is_shown = request.get('store_history', True) or HELPER.is_watched
    has_code = bool(str(request.get('code', '')).strip())
    return bool(is_shown and has_code and not request.get('silent') and not cell.get('isUnseen'))


def take_differences(given: dict) -> list[str]:
    """The sentences for an error, or none if the cell may run. Notes then report what differs."""
    keep_untold()
    if Losses.accepted != 'all':
        with noting('the saved state could not be compared with this process'):
            add(Unrepeated.take_notes(), Cause(was_pinned=True))
            # An undo says that modules keep their edits. It leaves variables unloaded only if the
            # user insists.
            is_after_undo = bool(given.get('isAfterUndo'))
            add(take_change_notes(), Cause(is_after_undo or 'changed' in Losses.kinds))
            is_foreseen = is_after_undo or bool(Losses.kinds & {'import', 'unverified'})
            add(take_unloaded_notes(), Cause(is_foreseen, is_lasting=True))
        REGISTRY.newly_loaded.clear()
    sentences = list(Losses.untold)
    stops = any(is_news(text, Cause(*cause), given) for text, cause in Losses.untold.items())
    Losses.told, Losses.untold, Losses.kinds = sentences, {}, set()
    Losses.is_due = False
    if stops:
        return sentences
    # The gateway shows its own sentences, and has named the lost values.
    Told.waiting += [text for text in sentences
                     if text not in given.get('others', ()) and not text.startswith(LOST)]
    return []


def is_news(text: str, cause: Cause, given: dict) -> bool:
    if Losses.accepted == 'all' or Losses.accepted == 'pins' and cause.was_pinned:
        return False
    # A policy that ends the process after every cell would otherwise stop every other cell.
    recurs = cause.is_lasting or cause.was_pinned and given.get('isPerCell')
    return not (recurs and text in Losses.told)


def take_reset_counts(code: str) -> list[str]:
    """An SQLite connection keeps the process for its count only once the user's code reads that."""
    if not Losses.has_unread_counts or '.total_changes' not in code:
        return []
    Losses.has_unread_counts = False
    return [RESET_COUNTS]


def stopping_error(code: str, cell: dict) -> dict | None:
    """The content of the error with which a cell of the user's must end instead of running."""
    given = cell.get('losses') or {}
    sentences = take_differences(given) if Losses.is_due else []
    if sentences and Losses.exit:
        sentences = [*sentences, f'the cause: {Losses.exit}.']
    Losses.accepted = Losses.exit = ''
    sentences = sentences or take_stale_uses(code) or take_reset_counts(code)
    if not sentences:
        return None
    lines = [HEAD, *(f'- {text}' for text in sentences), TAIL]
    return {'ename': ERROR_NAME, 'evalue': '\n'.join(lines),
            'traceback': [f'{ERROR_NAME}: {HEAD}', *lines[1:]]}
