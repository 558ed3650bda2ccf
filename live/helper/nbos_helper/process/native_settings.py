"""Settings that libraries keep outside their tables, and show through getters.

Each getter is read when its library is imported and after each cell; those that differ travel.
Only getters that start no device and no thread belong here.
"""

import contextlib
import functools
import re
import types
from collections.abc import Callable, Iterator
from typing import Any

from ..gpu.imports import GPU_IMPORTS
from ..kernel import no_warnings
from ..library_tables import LIBRARIES
from ..naming import is_plain, loaded
from .ambient import adapter

# Getters that need arguments, ask a device, or tell no setting.
NO_SETTING = re.compile('backend|device|state|mode$|trace|thread_name|metadata|group|priority')
PRECISIONS = [('generic', 'all')] + [
    (backend, operation) for backend in ('cuda', 'mkldnn')
    for operation in ('all', 'matmul', 'conv', 'rnn')
]

# name, getter, setter
Accessors = Iterator[tuple]


def of_torch(torch: types.ModuleType) -> Accessors:
    core = vars(torch._C)
    for name in sorted(core):
        if not name.startswith('_get_') or NO_SETTING.search(name):
            continue
        attention = re.fullmatch(r'_get_(\w+)_sdp_enabled', name)
        setter = core.get(f'_set_sdp_use_{attention[1]}' if attention else '_s' + name[2:])
        if setter is not None and name != '_get_deterministic_algorithms':
            yield name, core[name], spreading(setter)
    for place in PRECISIONS if '_get_fp32_precision_getter' in core else ():
        yield ('precision of %s %s' % place,
               functools.partial(core['_get_fp32_precision_getter'], *place),
               functools.partial(core['_set_fp32_precision_setter'], *place))
    yield ('deterministic',
           lambda: (torch.are_deterministic_algorithms_enabled(),
                    torch.is_deterministic_algorithms_warn_only_enabled()),
           lambda both: torch.use_deterministic_algorithms(both[0], warn_only=both[1]))
    yield 'threads', torch.get_num_threads, torch.set_num_threads
    yield 'interop threads', torch.get_num_interop_threads, torch.set_num_interop_threads
    for device in ('cpu', 'cuda') if 'get_autocast_dtype' in core else ():
        yield ('autocast on ' + device, functools.partial(autocast_of, torch, device),
               functools.partial(set_autocast, torch, device))
    yield 'anomaly', torch.is_anomaly_enabled, torch.set_anomaly_enabled
    yield 'denormals', flushes_denormals, torch.set_flush_denormal


def autocast_of(torch: types.ModuleType, device: str) -> tuple:
    dtype = str(torch.get_autocast_dtype(device)).partition('.')[2]
    return torch.is_autocast_enabled(device), dtype


def set_autocast(torch: types.ModuleType, device: str, both: tuple) -> None:
    torch.set_autocast_enabled(device, both[0])
    torch.set_autocast_dtype(device, getattr(torch, both[1]))


def spreading(setter: Callable) -> Callable:
    """Some getters give a tuple for a setter of several arguments."""
    return lambda value: setter(*value) if type(value) is tuple else setter(value)


def flushes_denormals(smallest: float = 5e-324) -> bool:
    """torch has no getter; it sets a flag of the processor, which Python's arithmetic heeds too."""
    return smallest * 2 == 0


def of_jax(jax: types.ModuleType) -> Accessors:
    for name, holder in jax.config._value_holders.items():
        yield (name, functools.partial(getattr, holder, 'value'),
               functools.partial(jax.config.update, name))


def of_multiprocessing(module: types.ModuleType) -> Accessors:
    yield ('start method', functools.partial(module.get_start_method, allow_none=True),
           functools.partial(module.set_start_method, force=True))


def of_sklearn(sklearn: types.ModuleType) -> Accessors:
    yield 'config', sklearn.get_config, lambda config: sklearn.set_config(**config)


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


def of_mlflow(fluent: types.ModuleType) -> Accessors:
    yield 'last run', fluent._last_active_run_id.get, fluent._last_active_run_id.set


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


def of_torch_config(config: types.ModuleType) -> Accessors:
    """The options of torch.compile, as one setting: there are hundreds."""
    entries, unset = config._config, loaded('torch.utils._config_module')._UNSET_SENTINEL

    def overrides() -> dict:
        given = {name: each.user_override for name, each in entries.items()
                 if each.user_override is not unset}
        return {name: value for name, value in given.items()
                if is_plain(value) and value != entries[name].default}

    def override(values: dict) -> None:
        for name in {**overrides(), **values}:
            setattr(config, name, values.get(name, entries[name].default))

    yield 'overrides', overrides, override


ACCESSORS = {
    'torch': of_torch, 'jax': of_jax, 'sklearn': of_sklearn, 'multiprocessing': of_multiprocessing,
    'torch._dynamo.config': of_torch_config, 'torch._inductor.config': of_torch_config,
    'dask': of_dask, 'mlflow.tracking.fluent': of_mlflow,
    'tensorflow.python.eager.context': of_tensorflow,
}


@adapter('native-settings', early=True, is_setting=True)
class NativeSettings:
    """(package, name) → value, of the settings that are not as they were at the import."""

    packages: set = set()
    # (package, name) → (getter, setter, value at the import)
    known: dict = {}

    @staticmethod
    def learn() -> None:
        for package in ACCESSORS.keys() - NativeSettings.packages:
            module = loaded(package)
            if module is None:
                continue
            NativeSettings.packages.add(package)
            # A module of that name may be the user's own, or of another version.
            with contextlib.suppress(Exception), no_warnings():
                for name, get, put in ACCESSORS[package](module):
                    value = read(get)
                    if is_plain(value):
                        NativeSettings.known[package, name] = (get, put, value)

    @staticmethod
    def take() -> dict:
        with no_warnings():
            now = [(key, read(get), first) for key, (get, _, first) in NativeSettings.known.items()]
        return {key: value for key, value, first in now
                if value is not first and is_plain(value) and value != first}

    @staticmethod
    def give(value: dict) -> None:
        GPU_IMPORTS.import_now(package for package, _ in value)
        # In the order of their discovery: the older ways to set TF32 come before the newer one.
        for key, (get, put, first) in NativeSettings.known.items():
            wanted, now = value.get(key, first), read(get)
            if wanted != now and (key in value or is_plain(now)):
                put(wanted)


def read(get: Callable) -> Any:
    try:
        return get()
    except Exception as error:
        return type(error)


LIBRARIES.after_import.append(NativeSettings.learn)
