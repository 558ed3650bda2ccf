"""tqdm: progress bars."""

import copyreg
import types
from typing import Any

from ..pickling.calls import with_attributes
from ..support import SERVICE_THREADS, reduces

SERVICE_THREADS.add('tqdm')


@reduces('tqdm.std.tqdm')
def reduce_progress_bar(pickler: Any, bar: Any) -> Any:
    """A finished bar keeps its counts. It shows nothing more, so its widget stays behind."""
    attributes = vars(bar)
    if not attributes.get('disable'):
        is_full = 'container' in attributes and bar.total is not None and bar.n >= bar.total
        if is_full and type(bar.container) is not types.SimpleNamespace:
            state = {**attributes, 'container': hidden_widget(3), 'displayed': True}
            return copyreg.__newobj__, (type(bar),), state
        return NotImplemented
    shown = {key: None for key in ('container', 'sp', 'disp') if key in attributes}
    return with_attributes(bar, **shown)


def hidden_widget(children: int = 0) -> types.SimpleNamespace:
    """Accepts what tqdm does to its widgets, so that a full bar can still count, reset or close."""
    return types.SimpleNamespace(
        children=[hidden_widget() for _ in range(children)], bar_style='', close=type(None),
        layout=types.SimpleNamespace(), style=types.SimpleNamespace(bar_color=None))
