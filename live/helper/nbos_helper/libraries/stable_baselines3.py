"""Stable-Baselines3: wrappers and callbacks."""

from inspect import getmembers
from typing import Any

from ..library_tables import LIBRARIES
from ..pickling.calls import Call, with_attributes
from ..pickling.whole import reduce_whole
from ..support import reduces
from ..wire import library_table


@reduces('stable_baselines3.common.vec_env.base_vec_env.VecEnvWrapper')
def reduce_vector_wrapper(pickler: Any, wrapper: object) -> tuple:
    """Wrappers of Stable Baselines list their class's members. Some drop their environment."""
    return with_attributes(wrapper, class_attributes=Call(dict, Call(getmembers, type(wrapper))))


@reduces('stable_baselines3.common.callbacks.BaseCallback')
def reduce_callback(pickler: Any, callback: object) -> Any:
    """`learn` gives each callback the `globals()` of the algorithm's module."""
    address = LIBRARIES.address_of(vars(callback).get('globals'))
    if address is None:
        return reduce_whole(pickler, callback)
    return with_attributes(callback, globals=Call(vars, Call(library_table, *address)))
