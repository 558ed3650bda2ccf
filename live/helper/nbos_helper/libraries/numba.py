"""Numba: compiled functions and their random generators."""

import builtins
import sys
from typing import Any

from ..internals import read_bytes, write_bytes
from ..naming import loaded
from ..support import ABSENT, COMPARED, adapter, reduces
from ..wire import make_dispatcher, set_dispatcher

COMPARED['numba.core.dispatcher.Dispatcher'] = ('py_func',)
FROZEN_ARRAY = 'a global array compiled in, whose later changes a new process would see'


@reduces('numba.core.registry.CPUDispatcher')
def reduce_dispatcher(pickler: Any, dispatcher: Any) -> tuple:
    """Numba treats global variables as constants, so a function keeps their compiled values."""
    constants = dict(getattr(vars(dispatcher).get('compile'), 'constants', {}))
    for types, compiled in dispatcher.overloads.items():
        constants.setdefault(str(types), constants_of(compiled))
    if any(can_change(each) for values in constants.values() for each in values.values()):
        pickler.findings.remarks.append(FROZEN_ARRAY)
    options = dispatcher._reduce_states()
    state = (constants, options.pop('sigs'), options.pop('can_compile'))
    return make_dispatcher, (type(dispatcher), options), state, None, None, set_dispatcher


def can_change(value: Any) -> bool:
    return isinstance(value, sys.modules['numpy'].ndarray) and value.flags.writeable


def constants_of(compiled: Any) -> dict:
    """The global variables in Numba's intermediate representation of a compiled function."""
    blocks = getattr(compiled.type_annotation, 'blocks', {})
    values = [getattr(each, 'value', None) for block in blocks.values() for each in block.body]
    return {each.name: each.value for each in values
            if type(each).__name__ == 'Global' and each.name in compiled.fndesc.lookup_globals()
            and each.value is not vars(builtins).get(each.name, builtins)}


@adapter('numba-random')
class NumbaRandom:
    """Compiled code has its own generators behind `random` and `numpy.random`."""

    # Of Numba's `rnd_state_t`, without its last field. Its getter omits a pending normal variate.
    STATE_BYTES = 2512

    @staticmethod
    def addresses(native: Any) -> tuple:
        return native.rnd_get_py_state_ptr(), native.rnd_get_np_state_ptr()

    @staticmethod
    def take() -> Any:
        native = loaded('numba._helperlib')
        if native is None:
            return ABSENT
        return [read_bytes(address, NumbaRandom.STATE_BYTES)
                for address in NumbaRandom.addresses(native)]

    @staticmethod
    def give(value: list) -> None:
        from numba import _helperlib

        for address, state in zip(NumbaRandom.addresses(_helperlib), value):
            write_bytes(address, state)
