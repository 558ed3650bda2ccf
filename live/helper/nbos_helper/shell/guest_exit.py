"""Makes `exit()` in a cell from `nbos exec` end only that cell, as it would end a script.

In plain ipykernel, `exit()` ends the kernel, which deletes the variables and their undo history.
"""

from __future__ import annotations

import sys
from typing import Any

from ..kernel import HELPER, on_main_thread


class CellExit(BaseException):
    """Ends a cell successfully. For a SystemExit, IPython would print advice on how to exit."""


def end_only_cell_at_exit() -> None:
    shell = HELPER.shell
    ask_exit = shell.ask_exit

    def end_cell() -> None:
        if not (HELPER.cell or {}).get('guest'):
            return ask_exit()
        # IPython treats the argument of `exit` as its option `keep_kernel`, and stores it here.
        status = getattr(shell, 'keepkernel_on_exit', None)
        if status or not on_main_thread():
            raise SystemExit(status)
        hide_next_exit(shell)
        raise CellExit

    shell.ask_exit = end_cell


def hide_next_exit(shell: Any) -> None:
    show = shell.showtraceback

    def showtraceback(*args: Any, **kwargs: Any) -> None:
        shell.showtraceback = show
        if not isinstance(sys.exc_info()[1], CellExit):
            show(*args, **kwargs)

    shell.showtraceback = showtraceback


def without_exit_error(reply: dict) -> dict:
    """Turns the reply of a cell that `exit()` has ended into a success."""
    if reply.get('ename') != CellExit.__name__:
        return reply
    kept = {key: value for key, value in reply.items()
            if key not in ('ename', 'evalue', 'traceback', 'engine_info')}
    return {**kept, 'status': 'ok', 'nbos_exited': True}
