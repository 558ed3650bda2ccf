"""scikit-learn: the configuration."""

import types

from ..support import Accessors, settings_of


@settings_of('sklearn')
def of_sklearn(sklearn: types.ModuleType) -> Accessors:
    yield 'config', sklearn.get_config, lambda config: sklearn.set_config(**config)
