"""Reads how a class of the notebook is registered with JAX."""

import dataclasses
import gc
import sys
from typing import Any

from ..wire import make_bare


def pytree_registration(cls: type) -> 'tuple | None':
    """The arguments of `register_pytree` of wire/, None for a class that JAX does not know."""
    registry = getattr(sys.modules.get('jax._src.tree_util'), 'default_registry', None)
    if registry is None:
        return None
    # The registry is written in C++, and shows each class with its functions to the collector.
    held = gc.get_referents(registry)
    places = [at for at, each in enumerate(held) if each is cls]
    if not places:
        return None
    functions = []
    for each in held[places[0] + 2:places[0] + 5]:
        if isinstance(each, type) or not (callable(each) or each is None):
            break
        functions.append(each)
    if len(functions) >= 2:
        return tuple(functions), None
    return (), fields_of_pytree(registry, cls)


def fields_of_pytree(registry: Any, cls: type) -> tuple:
    """(data, static) fields: JAX flattens a bare instance whose fields hold their own names."""
    bare = make_bare(cls)
    for field in dataclasses.fields(cls):
        object.__setattr__(bare, field.name, field.name)
    data, static = registry.flatten_one_level(bare)
    return list(data), list(static)
