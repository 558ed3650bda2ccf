"""TensorFlow: the default strategy and the seed."""

import sys
import types
from typing import Any

from ..support import Accessors, reduces, settings_of


@reduces('tensorflow.python.distribute.distribute_lib._DefaultDistributionStrategy')
def reduce_default_strategy(pickler: Any, strategy: object) -> tuple:
    """TensorFlow compares distribution strategies by identity."""
    pickler.run.frozen.add(id(strategy))
    return sys.modules[type(strategy).__module__]._get_default_strategy, ()


@settings_of('tensorflow.python.eager.context')
def of_tensorflow(module: types.ModuleType) -> Accessors:
    """The global seed, and the generator from which each operation draws its own seed."""
    def seed() -> 'tuple | None':
        context = module.context_safe()
        has_seed = context is not None and context._seed is not None
        return (context._seed, context._rng.getstate()) if has_seed else None

    def set_seed(both: 'tuple | None') -> None:
        module.set_global_seed(both and both[0])
        if both:
            module.context()._rng.setstate(both[1])

    yield 'seed', seed, set_seed
