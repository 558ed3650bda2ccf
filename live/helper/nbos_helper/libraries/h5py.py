"""h5py: closed files, with their groups and data sets."""

from typing import Any

from ..pickling.calls import Call, with_attributes
from ..pickling.ended import ends_when
from ..pickling.whole import SCALARS


@ends_when(lambda part: not part.id.valid, 'h5py._hl.base.HLObject')
def reduce_closed_part(pickler: Any, part: Any) -> tuple:
    """HDF5's handles can be pickled, but not loaded. The handle 0 is never valid."""
    handles = {key: None for key, value in vars(part).items() if type(value) not in SCALARS}
    return with_attributes(part, **{**handles, '_id': Call(type(part.id), 0), '_cache_props': {}})
