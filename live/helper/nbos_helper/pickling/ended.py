"""Closed archives, finished pools and the like, as a `with` block leaves them in a variable.

Such an object comes back with its class and its data. The attributes that cannot be pickled are
handles that it no longer uses, and become None.
"""

from __future__ import annotations

import operator
from collections.abc import Callable
from typing import Any

from ..library_tables import namespace_of
from ..naming import class_name, is_of_library
from ..support import ENDED, REDUCERS, entry_for, reduces, registers
from ..wire import Placeholder, make_bare, set_plain
from .calls import Call
from .whole import SCALARS, can_travel, reduce_whole


def reduce_ended(pickler: Any, obj: Any, **replaced: object) -> tuple:
    run = pickler.run
    if run.probed_owner is not None:
        # A trial needs only the answer that this object can be saved.
        return int, ()
    # A public attribute of the user's subclass may be data, and must not vanish without a note.
    is_users = not is_of_library(type(obj))
    attributes = {
        key: value if type(value) in SCALARS or (is_users and key[0] != '_')
        or can_travel(run, obj, value) else None
        for key, value in list(namespace_of(obj).items()) if key not in replaced
    }
    return make_bare, (type(obj),), {**attributes, **replaced} or None, None, None, set_plain


def has_ended(obj: Any) -> bool:
    check = entry_for(ENDED, type(obj))
    try:
        return check is not None and bool(check(obj))
    except (AttributeError, ValueError, OSError):
        # The object is half built, or of another version. It is then saved whole, or reported.
        return False


def unless_ended(cls: type, otherwise: Callable | None) -> Callable:
    """The reducer for a class in `ENDED`. Its entry in `REDUCERS`, if any, is for ended objects."""
    own = entry_for(REDUCERS, cls)
    if own is not None and otherwise is own:
        otherwise = reduce_whole

    def reduce(pickler: Any, obj: Any) -> Any:
        if has_ended(obj):
            return (own or reduce_ended)(pickler, obj)
        return NotImplemented if otherwise is None else otherwise(pickler, obj)

    return reduce


def made_and_closed(make: Callable, *arguments: object, method: str = 'close') -> tuple:
    """For a native class without attributes: loading makes a new object and closes it."""
    made = Call(make, *arguments)
    return operator.getitem, ((made, Call(operator.methodcaller(method), made)), 0)


def ends_when(has_ended: Callable, *classes: str) -> Callable:
    """Enters classes in `ENDED`. Use the result as a decorator if they need their own reducer."""
    registers(ENDED, *classes)(has_ended)
    return reduces(*classes)


def raises(use: Callable[[Any], object], error: str) -> Callable[[Any], bool]:
    """A `has_ended` for a class that tells only by an error, whose class is named `error`."""

    def check(obj: object) -> bool:
        try:
            use(obj)
        except Exception as raised:
            return type(raised).__name__ == error
        return False

    return check


def reduce_unusable(pickler: Any, obj: object) -> tuple:
    """For a closed native object that cannot be made again. Every use of it fails anyway."""
    return Placeholder, (class_name(type(obj)), 'it was closed')
