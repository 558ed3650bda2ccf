"""The part of wire/ that stands in for values which this process lacks."""

import sys

from ..kernel import HELPER
from ..placeholder_uses import note_use
from .cards import WAITS_FOR_GPU

# The reason of a placeholder that keeps its advice through further moves.
LEFT_OVER = 'only its cell can make it again'


class NotCarriedError(RuntimeError):
    """Something was used that stayed behind when the kernel moved to another process."""


NotCarriedError.__module__ = 'nbos'


class Placeholder:
    """In the place of an object that could not be carried; says so in repr and when used."""

    __slots__ = ('_nbos_what', '_nbos_reason', '_nbos_advice', '__weakref__')

    def __init__(self, what, reason, advice='Make it again.'):
        object.__setattr__(self, '_nbos_advice', advice)
        object.__setattr__(self, '_nbos_what', what)
        object.__setattr__(self, '_nbos_reason', reason)

    def __repr__(self):
        return f'<not carried over: {self._nbos_what}>'

    def __reduce_ex__(self, protocol):
        advice = (self._nbos_advice,) if self._nbos_reason == LEFT_OVER else ()
        return Placeholder, (self._nbos_what, self._nbos_reason, *advice)

    # The next three would otherwise give a wrong answer without an error. While the helper loads a
    # value such as `enumerate(generator)`, they must not fail.
    def __eq__(self, other: object) -> bool:
        __tracebackhide__ = True
        return self is other if HELPER.lock.is_mine() else refuse_use(self)

    def __str__(self) -> str:
        __tracebackhide__ = True
        return repr(self) if HELPER.lock.is_mine() else refuse_use(self)

    def __iter__(self) -> 'Placeholder':
        __tracebackhide__ = True
        return self if HELPER.lock.is_mine() else refuse_use(self)

    def __format__(self, spec: str) -> str:
        return str(self)

    __hash__ = object.__hash__

    def __getattr__(self, name):
        __tracebackhide__ = True
        if name[:1] == '_':
            raise AttributeError(name)
        refuse_use(self)

    def __setattr__(self, name, value):
        refuse_use(self)


def described(placeholder: Placeholder) -> str:
    """What a placeholder replaces, with its name if a caller has it as a global variable."""
    what = placeholder._nbos_what
    if 'value of ' in what:
        return what
    frame = sys._getframe()
    while frame := frame.f_back:
        for name, value in list(frame.f_globals.items()):
            # `_` and `_3` are IPython's names for earlier results.
            if value is placeholder and str(name).strip('_0123456789'):
                return what if what == name else f'`{name}` ({what})'
    return what


def not_carried(message: str) -> NotCarriedError:
    note_use(message)
    return NotCarriedError(message)


def refuse_use(placeholder, *rest, **named):
    # IPython leaves such frames out of the traceback.
    __tracebackhide__ = True
    if placeholder._nbos_reason == WAITS_FOR_GPU:
        raise not_carried(
            f'{placeholder._nbos_what} is saved, but was not loaded onto a GPU for this cell. '
            'Use it in a cell that has enough GPUs, with room for it.')
    raise not_carried(
        f'{described(placeholder)} did not come along when the kernel moved to another process '
        f'({placeholder._nbos_reason}). {placeholder._nbos_advice}'
    )


for _method in (
    'call next len getitem setitem delitem contains enter exit bool int float index add sub mul '
    'truediv radd rsub rmul rtruediv lt le gt ge aenter aexit aiter anext await array'
).split():
    setattr(Placeholder, f'__{_method}__', refuse_use)
