"""scikit-learn: the configuration, and the number of the next diagram."""

import types

from ..naming import loaded
from ..support import Accessors, settings_of


@settings_of('sklearn')
def of_sklearn(sklearn: types.ModuleType) -> Accessors:
    yield 'config', sklearn.get_config, lambda config: sklearn.set_config(**config)
    # Two diagrams with one number would open each other's details in the page.
    diagrams = getattr(loaded('sklearn.utils._repr_html.estimator'), '_CONTAINER_ID_COUNTER', None)
    if diagrams is not None:
        yield 'diagrams', lambda: diagrams.count, lambda count: setattr(diagrams, 'count', count)
