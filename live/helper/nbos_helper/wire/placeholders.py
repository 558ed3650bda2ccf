"""The part of wire/ that stands in for values which this process lacks."""

import sys

from .cards import WAITS_FOR_GPU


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
        return Placeholder, (self._nbos_what, self._nbos_reason)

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


def refuse_use(placeholder, *rest, **named):
    # IPython leaves such frames out of the traceback.
    __tracebackhide__ = True
    if placeholder._nbos_reason == WAITS_FOR_GPU:
        raise NotCarriedError(
            f'{placeholder._nbos_what} is saved, but was not loaded onto a GPU for this cell. '
            'Use it in a cell that has enough GPUs, with room for it.')
    raise NotCarriedError(
        f'{described(placeholder)} did not come along when the kernel moved to another process '
        f'({placeholder._nbos_reason}). {placeholder._nbos_advice}'
    )


for _method in (
    'call iter next len getitem setitem delitem contains enter exit bool int float index add sub '
    'mul truediv lt le gt ge aenter aexit aiter anext await array'
).split():
    setattr(Placeholder, f'__{_method}__', refuse_use)
