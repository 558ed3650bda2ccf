"""PyTorch: objects of training code, and settings. Tensors are in pickling/tensors.py."""

import copyreg
import functools
import re
import sys
import types
from collections.abc import Callable
from typing import Any

from ..buffers.memory import PICKLE_PROTOCOL, storage_bytes
from ..gpu.torch_settings import DefaultDevice, give_old_states
from ..library_tables import LIBRARIES
from ..naming import is_plain, loaded, type_name
from ..pickling.calls import Call, with_attributes
from ..pickling.ended import ends_when
from ..pickling.whole import reduce_whole, with_left_out
from ..process.sessions import session
from ..support import (
    ABSENT, ENDED, SERVICE_THREADS, Accessors, adapter, reduces, registers, settings_of,
)
from ..wire import IdleWorkers, library_object, library_table, make_torch_generator, set_scheduled

NEW_WORKERS = 'persistent workers, which would draw other random numbers in a new process'
# Getters that need arguments, ask a device, or tell no setting.
NO_SETTING = re.compile('backend|device|state|mode$|trace|thread_name|metadata|group|priority')
PRECISIONS = [('generic', 'all')] + [
    (backend, operation) for backend in ('cuda', 'mkldnn')
    for operation in ('all', 'matmul', 'conv', 'rnn')
]
SERVICE_THREADS.add('torch.utils.data._utils.pin_memory')
ends_when(lambda label: True, 'torch.autograd.profiler.record_function')


@reduces('torch.jit._script.ScriptModule')
def reduce_script_module(pickler: Any, module: Any) -> tuple:
    return pickler.placeholder('TorchScript module', 'only torch.jit.save can save it')


@reduces('torch._C.Generator')
def reduce_torch_generator(pickler: Any, generator: Any) -> tuple:
    if generator is sys.modules['torch'].default_generator:
        return library_object, ('torch', 'default_generator')
    return make_torch_generator, (str(generator.device), generator.get_state())


@reduces('torch.nn.modules.module.Module')
def reduce_torch_module(pickler: Any, module: Any) -> Any:
    """A module is its attributes, also where torch refuses to pickle it for its made-up class."""
    attributes = vars(module)
    for hook in attributes.get('_forward_pre_hooks', {}).values():
        # weight_norm, spectral_norm and prune compute the weight before each forward pass.
        if type_name(type(hook), '__module__').startswith('torch.nn.utils.'):
            name = getattr(hook, 'name', None) or getattr(hook, '_tensor_name', None)
            pickler.run.recomputed.add(id(attributes.get(name)))
    if 'parametrizations' in attributes.get('_modules', ()):
        return with_attributes(module)
    return reduce_whole(pickler, module)


@reduces('torch.optim.optimizer.Optimizer')
def reduce_optimizer(pickler: Any, optimizer: Any) -> Any:
    """A scheduler has an optimizer count its steps, by a `step` that cannot be pickled."""
    attributes = dict(vars(optimizer))
    step = getattr(attributes.get('step'), '__dict__', {})
    if not step.get('_wrapped_by_lr_sched') and not step.get('_with_counter'):
        return reduce_whole(pickler, optimizer)
    del attributes['step']
    make, arguments, state, *_ = optimizer.__reduce_ex__(PICKLE_PROTOCOL)
    scheduled = (make, arguments, (state, {}), None, None, set_scheduled)
    return with_left_out(pickler, optimizer, scheduled, attributes, state)


@reduces('torch.utils.hooks.RemovableHandle')
def reduce_hook_handle(pickler: Any, handle: Any) -> tuple:
    """The handle of a global hook must remove it from torch's table, not from a copy."""
    def own(part: Any) -> Any:
        if type(part) is tuple:
            return tuple(map(own, part))
        address = LIBRARIES.address_of(part)
        return part if address is None else Call(library_table, *address)

    return copyreg.__newobj__, (type(handle),), own(handle.__getstate__())


@reduces('torch.utils.data.dataloader.DataLoader')
def reduce_data_loader(pickler: Any, loader: Any) -> Any:
    """Each epoch resets persistent workers, so a loader needs none of them between two epochs."""
    workers = vars(loader).get('_iterator')
    if workers is None or type(workers) is IdleWorkers:
        return reduce_whole(pickler, loader)
    pickler.run.registry.idle_workers.update(each.pid for each in workers._workers)
    pickler.findings.remarks.append(NEW_WORKERS)
    return with_attributes(loader, _iterator=IdleWorkers(workers._base_seed))


@registers(ENDED, 'torch.utils.data.dataloader._BaseDataLoaderIter')
def is_used_up(batches: Any) -> bool:
    """Workers are shut down, and the sampler's generator ends, when an epoch is over."""
    return vars(batches).get('_shutdown', batches._sampler_iter.gi_frame is None)


@adapter('torch-random')
class TorchRandom:
    @staticmethod
    def take():
        torch = loaded('torch')
        if torch is None or not hasattr(torch, 'get_rng_state'):
            return ABSENT
        return (bytes(storage_bytes(torch.get_rng_state())), [])

    @staticmethod
    def give(value):
        import torch

        torch.set_rng_state(torch.frombuffer(bytearray(value[0]), dtype=torch.uint8))
        give_old_states(value[1])


@adapter('torch-options')
class TorchOptions:
    @staticmethod
    def take():
        torch = loaded('torch')
        if torch is None or not hasattr(torch, 'get_default_dtype'):
            return ABSENT
        return (str(torch.get_default_dtype()).partition('.')[2], DefaultDevice.take(torch),
                torch.is_grad_enabled())

    @staticmethod
    def give(value):
        import torch

        dtype, device, grad = value
        torch.set_default_dtype(getattr(torch, dtype))
        torch.set_grad_enabled(grad)
        DefaultDevice.give(torch, device)


@settings_of('torch')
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


@settings_of('torch._dynamo.config', 'torch._inductor.config')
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


@session('torch.distributed.init_process_group()', 'torch.distributed', 'process group')
def has_process_group(distributed: Any) -> bool:
    return distributed.is_available() and distributed.is_initialized()
