"""The part of wire/ that loads bytecode. Bytecode of another Python would crash the process."""

from __future__ import annotations

import dis
import marshal
import sys
import types
from importlib.util import MAGIC_NUMBER

# The trailer follows the marshalled code, so that `marshal.loads` in earlier releases ignores it.
MARK = b'\0nbos'
VERSION = bytes(sys.version_info[:2])
TRAILER = MARK + MAGIC_NUMBER + VERSION


class OtherPython(Exception):
    """Saved code was compiled by a Python with other bytecode."""


def dump_code(code: types.CodeType) -> bytes:
    """Version 2 of marshal writes the same bytes each time: it does not look at references."""
    try:
        return marshal.dumps(code, 2) + TRAILER
    except ValueError:
        return marshal.dumps(code) + TRAILER


def load_code(content: bytes) -> types.CodeType:
    trailer = content[-len(TRAILER):]
    if trailer == TRAILER:
        return marshal.loads(content)
    here = 'and this is Python %d.%d' % tuple(VERSION)
    if trailer.startswith(MARK):
        raise OtherPython('it has code that Python %d.%d compiled, ' % tuple(trailer[-2:]) + here)
    # Code saved by releases up to 0.4.0 has no trailer, so check the bytecode itself.
    try:
        code = marshal.loads(content)
        if is_well_formed(code, content):
            return code
    except (ValueError, EOFError, TypeError, IndexError, SystemError):
        pass
    raise OtherPython('it has code that another Python compiled, ' + here)


def is_well_formed(code: types.CodeType, content: bytes) -> bool:
    """Versions differ in their opcodes, and in the room that they leave for inline caches."""
    names = [step.opname for step in dis.get_instructions(code)]
    inner = [each for each in code.co_consts if type(each) is types.CodeType]
    return (code.co_code in content and ('RESUME' in names) == ('RESUME' in dis.opmap)
            and not any(name == 'CACHE' or name[0] == '<' for name in names)
            and all(is_well_formed(each, content) for each in inner))
