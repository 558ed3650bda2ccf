"""Keeps `numpy.nan` and `math.nan` the same object through a pickle.

A NaN equals nothing, so sets, dicts and `in` find it only by identity. pandas puts `numpy.nan` into
every gap of a column of strings, and copies of it would each count as another value.
"""

from __future__ import annotations

import importlib
import math
import sys

# The opcode BINFLOAT with the bits of those two.
NAN_IN_PICKLE = b'G\x7f\xf8' + bytes(6)


def nan_owner(obj: object) -> str | None:
    """The module whose `nan` this is. Serves as a pickler's `persistent_id`."""
    if type(obj) is not float or obj == obj:
        return None
    if obj is math.nan:
        return 'math'
    return 'numpy' if obj is getattr(sys.modules.get('numpy'), 'nan', None) else None


def nan_of(module: str) -> float:
    """Serves as an unpickler's `persistent_load`."""
    return importlib.import_module(module).nan
