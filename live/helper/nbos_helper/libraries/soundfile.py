"""soundfile: closed files."""

import types
from typing import Any

from ..pickling.ended import ends_when, reduce_ended


@ends_when(lambda file: file.closed, 'soundfile.SoundFile')
def reduce_closed_sound(pickler: Any, file: Any) -> tuple:
    """A closed file still tells its sample rate and its length, from a C structure."""
    info = {name: getattr(file._info, name) for name in dir(file._info)}
    return reduce_ended(pickler, file, _info=types.SimpleNamespace(**info))
