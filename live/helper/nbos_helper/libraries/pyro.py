"""Pyro: the global store that holds the trained parameters of all models."""

from __future__ import annotations

from typing import Any

from ..naming import loaded
from ..support import place, reduces
from ..wire import library_object

STORE = ('pyro.poutine.runtime', '_PYRO_PARAM_STORE')


def global_store() -> Any:
    return getattr(loaded(STORE[0]), STORE[1], None)


@reduces('pyro.params.param_store.ParamStoreDict')
def reduce_store(pickler: Any, store: Any) -> Any:
    if store is not global_store():
        return NotImplemented
    pickler.run.frozen.add(id(store))
    return library_object, STORE


@reduces('pyro.poutine.messenger._bound_partial')
def reduce_handler(pickler: Any, wrapper: Any) -> tuple:
    """The pickle of `functools.partial` does not know of the slot in which this keeps `func`."""
    return type(wrapper), (wrapper.func,), wrapper.__reduce__()[2]


@place('parameter store of Pyro')
class Parameters:
    @staticmethod
    def take() -> dict:
        return dict(getattr(global_store(), '__dict__', {}))

    @staticmethod
    def give(value: dict) -> None:
        if value:
            vars(global_store()).update(value)
