"""A value that is computed when the pickle is loaded."""

from collections.abc import Callable
from typing import Any


class Call:
    """Pickles as the result of `function(*arguments)` in the process that loads it."""

    def __init__(self, function: Callable, *arguments: object) -> None:
        self.reduced = function, arguments


def reduce_call(pickler: Any, call: Call) -> tuple:
    return call.reduced
