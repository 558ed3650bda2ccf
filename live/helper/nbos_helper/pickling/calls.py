"""Building blocks of reducers. Their pickles need nothing new in wire/."""

from collections.abc import Callable
from typing import Any

from ..wire import make_bare, set_plain


class Call:
    """Pickles as the result of `function(*arguments)` in the process that loads it."""

    def __init__(self, function: Callable, *arguments: object) -> None:
        self.reduced = function, arguments


def reduce_call(pickler: Any, call: Call) -> tuple:
    return call.reduced


def with_attributes(obj: object, **replaced: object) -> tuple:
    return make_bare, (type(obj),), {**vars(obj), **replaced}, None, None, set_plain
