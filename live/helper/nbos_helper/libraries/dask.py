"""Dask: the configuration."""

import types

from ..naming import is_plain
from ..support import Accessors, settings_of


@settings_of('dask')
def of_dask(dask: types.ModuleType) -> Accessors:
    """The nested configuration, as one setting."""
    first = flattened(dask.config.config)

    def changes() -> dict:
        return {key: value for key, value in flattened(dask.config.config).items()
                if is_plain(value) and (key not in first or value != first[key])}

    def change(values: dict) -> None:
        dask.config.set({**{key: first[key] for key in changes() if key in first}, **values})

    yield 'config', changes, change


def flattened(config: dict, prefix: str = '') -> dict:
    found = {}
    for key, value in config.items():
        name = f'{prefix}{key}'
        found.update(flattened(value, name + '.') if type(value) is dict else {name: value})
    return found
