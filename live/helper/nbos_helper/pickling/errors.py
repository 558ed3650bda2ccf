"""Exceptions that cells keep: with what caused them, and the lines where they were raised."""

import itertools
import types

from .functions import names_source
from ..buffers.memory import PICKLE_PROTOCOL
from ..wire import make_error, set_error

# Of a traceback, from where it was caught and from where it was raised.
MOST_STEPS = 50


def reduce_error(pickler, error):
    """Without its own `__init__`, which may take other arguments than `args` has."""
    reduced = error.__reduce_ex__(PICKLE_PROTOCOL)
    cls = type(error)
    is_plain = reduced[0] is cls and len(reduced) < 4 and cls.__reduce__ is BaseException.__reduce__
    if not is_plain:
        return reduced
    steps = steps_of(error.__traceback__)
    for step in steps:
        names_source(pickler, step['filename'])
    state = (vars(error), error.__cause__, error.__context__, error.__suppress_context__, steps)
    if isinstance(cls.__init__, types.FunctionType):
        return make_error, (cls, reduced[1]), state, None, None, set_error
    return cls, reduced[1], state, None, None, set_error


def steps_of(trace):
    """What a frame looks like to those who print it, for each step."""
    steps = []
    while trace is not None:
        frame, code = trace.tb_frame, trace.tb_frame.f_code
        count = code.co_argcount + code.co_kwonlyargcount
        module = frame.f_globals.get('__name__')
        steps.append({
            'filename': code.co_filename,
            'name': code.co_name,
            'qualname': getattr(code, 'co_qualname', None),
            'first': code.co_firstlineno,
            'line': trace.tb_lineno,
            # Where it went on, after the error was caught.
            'now': frame.f_lineno or trace.tb_lineno,
            'place': place_of(trace),
            'arguments': code.co_varnames[:count],
            'module': module if isinstance(module, str) else None,
        })
        trace = trace.tb_next
    return steps if len(steps) <= MOST_STEPS else steps[:MOST_STEPS // 2] + steps[-MOST_STEPS // 2:]


def place_of(trace):
    """(lines that it spans, first column, last column), None where this Python does not know."""
    code = trace.tb_frame.f_code
    if not hasattr(code, 'co_positions'):
        return None
    line, last, first_column, last_column = next(
        itertools.islice(code.co_positions(), trace.tb_lasti // 2, None), (None,) * 4)
    if line != trace.tb_lineno or None in (last, first_column, last_column):
        return None
    return last - line, first_column, last_column
