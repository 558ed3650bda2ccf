"""multiprocessing: the start method."""

import functools
import types

from ..support import Accessors, settings_of


@settings_of('multiprocessing')
def of_multiprocessing(module: types.ModuleType) -> Accessors:
    yield ('start method', functools.partial(module.get_start_method, allow_none=True),
           functools.partial(module.set_start_method, force=True))
