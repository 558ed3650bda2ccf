"""Everyday objects of training code that pickle refuses, or carries in part."""

import copyreg
import dataclasses
import gc
import sys
from typing import Any

from ..buffers.memory import PICKLE_PROTOCOL
from ..library_tables import LIBRARIES
from ..naming import type_name
from ..wire import (
    IdleWorkers, Placeholder, library_object, library_table, make_bare, make_torch_generator,
    set_plain, set_scheduled, with_64_bits,
)
from .calls import Call
from .whole import reduce_whole, with_left_out

NEW_WORKERS = (
    'persistent workers: they start anew after a move or hibernation, and then draw other random '
    'numbers. If your dataset draws any and must repeat exactly, use persistent_workers=False'
)


def with_attributes(obj: object, **replaced: object) -> tuple:
    return make_bare, (type(obj),), {**vars(obj), **replaced}, None, None, set_plain


def reduce_torch_generator(pickler: Any, generator: Any) -> tuple:
    if generator is sys.modules['torch'].default_generator:
        return library_object, ('torch', 'default_generator')
    return make_torch_generator, (str(generator.device), generator.get_state())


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


def reduce_hook_handle(pickler: Any, handle: Any) -> tuple:
    """The handle of a global hook must remove it from torch's table, not from a copy."""
    def own(part: Any) -> Any:
        if type(part) is tuple:
            return tuple(map(own, part))
        address = LIBRARIES.address_of(part)
        return part if address is None else Call(library_table, *address)

    return copyreg.__newobj__, (type(handle),), own(handle.__getstate__())


def reduce_data_loader(pickler: Any, loader: Any) -> Any:
    """Each epoch resets persistent workers, so a loader needs none of them between two epochs."""
    workers = vars(loader).get('_iterator')
    if workers is None or type(workers) is IdleWorkers:
        return reduce_whole(pickler, loader)
    pickler.run.registry.idle_workers.update(each.pid for each in workers._workers)
    pickler.findings.remarks.append(NEW_WORKERS)
    return with_attributes(loader, _iterator=IdleWorkers(workers._base_seed))


def reduce_summary_writer(pickler: Any, writer: Any) -> tuple:
    """As after `close()`: its next entry begins a new event file in the same folder."""
    if writer.all_writers is None:
        return with_attributes(writer)
    # The process may end without another chance to write what is queued.
    writer.flush()
    pickler.findings.writes.update(map(str, writer.all_writers))
    return with_attributes(writer, file_writer=None, all_writers=None, purge_step=None)


def reduce_progress_bar(pickler: Any, bar: Any) -> Any:
    """A finished bar keeps its counts. It shows nothing more, so its widget stays behind."""
    attributes = vars(bar)
    if not attributes.get('disable'):
        return NotImplemented
    shown = {key: None for key in ('container', 'sp', 'disp') if key in attributes}
    return with_attributes(bar, **shown)


def reduce_jax_array(pickler: Any, array: Any) -> tuple:
    # It never changes, so variables may share it without being one unit.
    pickler.run.frozen.add(id(array))
    if array.is_deleted():
        return Placeholder, ('a JAX array', 'it had been deleted or donated')
    return with_64_bits, array.__reduce__()[:2]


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
