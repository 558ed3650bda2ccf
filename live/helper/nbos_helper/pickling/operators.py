"""Operators of PyTorch. Those of `torch.library.custom_op` live in its dispatcher, in C++."""

import inspect
from typing import Any

from ..naming import is_users_module, loaded
from ..wire import library_table, make_operator, operator_named, set_operator

# Attributes of a definition that its constructor and its `register_…` methods make.
REGISTERED = frozenset(
    '_namespace _name _schema _tags _lib _opoverload _backend_fns _torch_dispatch_fns _vmap_fn'
    ' _autocast_cpu_dtype _autocast_cuda_dtype'.split())
DEFINITIONS = 'torch._library.custom_ops'


def users_operators() -> dict:
    """By their qualified names. A cell can call them through `torch.ops`, without a variable."""
    known = getattr(loaded(DEFINITIONS), 'OPDEFS', {})
    # This runs after each cell, and the many operators of libraries come from a few modules.
    modules = {getattr(each._init_fn, '__module__', None) for each in known.values()}
    if not any(map(is_users_module, modules)):
        return {}
    return {name: each for name, each in known.items() if is_users_operator(each)}


def is_users_operator(operator: Any) -> bool:
    return is_users_module(getattr(operator._init_fn, '__module__', None))


def reduce_operator(pickler: Any, operator: Any) -> Any:
    if not is_users_operator(operator):
        return library_operator(operator)
    own = vars(operator)
    # torch wraps each kernel in a closure.
    kernels = {device: inspect.getclosurevars(inspect.unwrap(wrapper)).nonlocals['fn']
               for device, wrapper in own['_backend_fns'].items()}
    casts = {device: own[f'_autocast_{device}_dtype'] for device in ('cpu', 'cuda')
             if own.get(f'_autocast_{device}_dtype') is not None}
    attributes = {name: value for name, value in own.items() if name not in REGISTERED}
    state = (attributes, kernels, own.get('_torch_dispatch_fns', {}), own.get('_vmap_fn'), casts)
    tags = [tag.name for tag in own.get('_tags', ())]
    arguments = (own['_namespace'], own['_name'], own['_schema'], tags)
    return make_operator, arguments, state, None, None, set_operator


def library_operator(operator: Any) -> Any:
    """The decorator has left it in its module, under the name of its function."""
    module, name = operator._init_fn.__module__, operator._init_fn.__name__
    if getattr(loaded(module), name, None) is not operator:
        return NotImplemented
    return library_table, (module, name)


def reduce_named_operator(pickler: Any, operator: Any) -> tuple:
    """`torch.ops.aten.add`, or one of its overloads."""
    own = vars(operator)
    qualified = vars(own.get('_overloadpacket', operator))['_qualified_op_name']
    definition = users_operators().get(qualified)
    if definition is None:
        pickler.run.frozen.add(id(operator))
    return operator_named, (*qualified.split('::'), own.get('_overloadname', ''), definition)
