"""Rich: the thread-local buffer and themes of a console, which progress displays hold."""

from typing import Any

from ..support import reduces
from ..wire import set_plain


@reduces('rich.console.ConsoleThreadLocals')
def reduce_console_locals(pickler: Any, local: Any) -> tuple:
    """Other threads call the constructor again, with the same arguments."""
    return type(local), (local.theme_stack,), dict(vars(local)), None, None, set_plain
