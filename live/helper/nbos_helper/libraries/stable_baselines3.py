"""Stable-Baselines3."""

from inspect import getmembers
from typing import Any

from ..pickling.calls import Call, with_attributes
from ..support import reduces


@reduces('stable_baselines3.common.vec_env.base_vec_env.VecEnvWrapper')
def reduce_vector_wrapper(pickler: Any, wrapper: object) -> tuple:
    """Wrappers of Stable Baselines list their class's members. Some drop their environment."""
    return with_attributes(wrapper, class_attributes=Call(dict, Call(getmembers, type(wrapper))))
