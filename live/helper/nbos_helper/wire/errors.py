"""The part of wire/ that makes exceptions; its rules hold here too."""

import types


def make_error(cls, args):
    """As the first class that is not written in Python makes it."""
    base = next(each for each in cls.__mro__ if '__init__' in vars(each)
                and not isinstance(vars(each)['__init__'], types.FunctionType))
    error = base.__new__(cls, *args)
    base.__init__(error, *args)
    return error


def set_error(error, state):
    attributes, cause, context, suppress, steps = state
    vars(error).update(attributes)
    error.__cause__, error.__context__, error.__suppress_context__ = cause, context, suppress
    error.__traceback__ = trace_of(steps)


def trace_of(steps):
    """A traceback through the same lines. The frames have no variables but their arguments."""
    trace = None
    for step in reversed(steps):
        try:
            frame = frame_like(step)
        except Exception:
            continue
        lasti = 0 if step['place'] else frame.f_lasti
        trace = types.TracebackType(trace, frame, lasti, step['line'])
    return trace


def frame_like(step):
    """The frame of a function that is made for it, and fails in the same line."""
    text = '\n' * (step['now'] - 1) + f'def step({", ".join(step["arguments"])}): raise LookupError'
    space = {'__name__': step['module']}
    exec(compile(text, step['filename'], 'exec'), space)
    function = space['step']
    code = function.__code__.replace(co_name=step['name'])
    if step['place']:
        first, line, now = step['first'], step['line'], step['now']
        # The first instruction is where the error came from, the others where the frame is.
        table = line_table(1, line - first, step['place'])
        table += line_table(len(code.co_code) // 2 - 1, now - line, step['place'])
        code = code.replace(
            co_firstlineno=first, co_qualname=step['qualname'], co_linetable=table)
    function.__code__ = code
    try:
        function(*[None] * len(step['arguments']))
    except LookupError as error:
        return error.__traceback__.tb_next.tb_frame


def line_table(steps, lines, place):
    """So many instructions at one place, `lines` after the last: Objects/locations.md of CPython.

    `place` is (lines that it spans, first column, last column).
    """
    table = bytearray()
    while steps > 0:
        count = min(steps, 8)
        table.append(0x80 | 14 << 3 | count - 1)
        signed = lines << 1 if lines >= 0 else -lines << 1 | 1
        for number in (signed, place[0], place[1] + 1, place[2] + 1):
            while number > 63:
                table.append(0x40 | number & 63)
                number >>= 6
            table.append(number)
        steps, lines = steps - count, 0
    return bytes(table)
