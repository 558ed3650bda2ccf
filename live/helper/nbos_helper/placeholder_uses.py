"""Shows the error of a placeholder's use under the cell, also if the user's code catches it.

Otherwise `except RuntimeError: continue` would skip every batch without a word.
"""

from __future__ import annotations

import os

from .kernel import HELPER, on_main_thread
from .notes import say

CAUGHT = 'the code has caught this error, and gone on without the value: %s'
MAX_ERRORS = 20
PID = os.getpid()


class Uses:
    # The message of each error since the last cell ended → whether a note has shown it.
    raised: dict[str, bool] = {}


def note_use(message: str) -> None:
    """Call before raising. A second use shows the first at once, since the cell may take hours."""
    # Completion and a frontend's own requests look at variables too.
    is_users = HELPER.cell is not None and HELPER.is_users_cell or HELPER.comm_messages
    if HELPER.lock.is_mine() or not (is_users or not on_main_thread()):
        return
    if message not in Uses.raised:
        if len(Uses.raised) < MAX_ERRORS:
            Uses.raised[message] = False
    elif not Uses.raised[message] and os.getpid() == PID:
        Uses.raised[message] = True
        say('variables', CAUGHT % message)


def show_caught_uses(error_text: str) -> None:
    """Call when a cell of the user's ends. `error_text`: the message of its own error, or ''."""
    raised, Uses.raised = Uses.raised, {}
    say('variables', *(CAUGHT % message for message, is_shown in raised.items()
                       if not is_shown and message not in error_text))
