"""tqdm: progress bars."""

from typing import Any

from ..pickling.calls import with_attributes
from ..support import reduces


@reduces('tqdm.std.tqdm')
def reduce_progress_bar(pickler: Any, bar: Any) -> Any:
    """A finished bar keeps its counts. It shows nothing more, so its widget stays behind."""
    attributes = vars(bar)
    if not attributes.get('disable'):
        return NotImplemented
    shown = {key: None for key in ('container', 'sp', 'disp') if key in attributes}
    return with_attributes(bar, **shown)
