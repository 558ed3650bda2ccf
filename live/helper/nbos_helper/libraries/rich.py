"""Rich: progress displays, and the thread-local buffer and themes of their console."""

from typing import Any

from ..pickling.calls import with_attributes
from ..pickling.ended import ends_when
from ..support import SERVICE_THREADS, reduces
from ..wire import set_plain

# The thread that redraws a display ends only a moment after the display has stopped.
SERVICE_THREADS.add('rich.live')


@reduces('rich.console.ConsoleThreadLocals')
def reduce_console_locals(pickler: Any, local: Any) -> tuple:
    """Other threads call the constructor again, with the same arguments."""
    return type(local), (local.theme_stack,), dict(vars(local)), None, None, set_plain


@ends_when(lambda live: not live.is_started, 'rich.live.Live')
def reduce_stopped_display(pickler: Any, live: Any) -> tuple:
    """A display that is started again makes a new widget."""
    return with_attributes(live, ipy_widget=None)
