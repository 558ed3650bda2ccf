"""tyro: markers such as `tyro.conf.Positional`, which it recognises by their identity."""

from typing import Any

from ..support import reduces
from ..wire import library_object

MARKERS = 'tyro.conf._markers'


@reduces(f'{MARKERS}._Marker')
def reduce_marker(pickler: Any, marker: object) -> tuple:
    """A marker's `repr` is its name. A copy would be ignored without an error."""
    pickler.run.frozen.add(id(marker))
    return library_object, (MARKERS, repr(marker))
