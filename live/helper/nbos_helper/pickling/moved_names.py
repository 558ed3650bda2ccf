"""Loads pickles that name a class which a newer version of its library has moved."""

import pickle
from typing import Any

from .shared_nans import nan_of

# (module, name) → the module that has the name now. Importing NumPy 1 adds warning filters for some
# of these classes, so nearly every state that was saved with NumPy 1 refers to them.
MOVED = {
    ('numpy.polynomial.polyutils', 'RankWarning'): 'numpy.exceptions',
    **{('numpy', name): 'numpy.exceptions' for name in (
        'AxisError', 'ComplexWarning', 'ModuleDeprecationWarning', 'RankWarning', 'TooHardError',
        'VisibleDeprecationWarning')},
}


class MovedNamesUnpickler(pickle.Unpickler):
    def persistent_load(self, pid: str) -> float:
        return nan_of(pid)

    def find_class(self, module: str, name: str) -> Any:
        try:
            return super().find_class(module, name)
        except AttributeError:
            if (module, name) not in MOVED:
                raise
            return super().find_class(MOVED[module, name], name)
