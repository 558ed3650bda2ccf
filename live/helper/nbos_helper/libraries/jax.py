"""JAX: arrays and settings. Registered classes are in pickling/pytrees.py."""

import functools
import types
from typing import Any

from ..support import Accessors, reduces, settings_of
from ..wire import Placeholder, with_64_bits


@reduces('jaxlib._jax.ArrayImpl', 'jaxlib.xla_extension.ArrayImpl')
def reduce_jax_array(pickler: Any, array: Any) -> tuple:
    # It never changes, so variables may share it without being one unit.
    pickler.run.frozen.add(id(array))
    if array.is_deleted():
        return Placeholder, ('a JAX array', 'it had been deleted or donated')
    return with_64_bits, array.__reduce__()[:2]


@settings_of('jax')
def of_jax(jax: types.ModuleType) -> Accessors:
    for name, holder in jax.config._value_holders.items():
        yield (name, functools.partial(getattr, holder, 'value'),
               functools.partial(jax.config.update, name))
