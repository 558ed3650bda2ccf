"""Operators that cells have registered with PyTorch, whether or not a variable leads to them."""

from ..library_tables import LIBRARIES
from ..naming import loaded
from ..pickling.operators import users_operators
from ..pickling.refused import StaysBehind
from ..support import place

DEFINED = StaysBehind('operator of torch.library.define', 'use torch.library.custom_op instead')


def kept_libraries() -> list:
    """`torch.library.define` makes a Library that only this list holds. It cannot travel."""
    return getattr(loaded('torch.library'), '_keep_alive', [])


@place('operators of torch.library')
class Operators:
    # How many of `kept_libraries` were looked at, or come from imports.
    seen = 0
    of_cells: list = []

    @staticmethod
    def look() -> None:
        libraries = kept_libraries()
        Operators.of_cells += libraries[Operators.seen:]
        Operators.seen = len(libraries)

    @staticmethod
    def skip_imported() -> None:
        Operators.seen = len(kept_libraries())

    @staticmethod
    def take() -> dict:
        Operators.look()
        has_defined = any(each._op_defs for each in Operators.of_cells)
        return {**users_operators(), **({'': DEFINED} if has_defined else {})}

    @staticmethod
    def give(value: dict) -> None:
        """Loading the operators has registered them."""


LIBRARIES.before_import.append(Operators.look)
LIBRARIES.after_import.append(Operators.skip_imported)
