"""The part of wire/ that registers the user's operators with PyTorch again."""

import importlib
from typing import Any


def make_operator(namespace: str, name: str, schema: str, tags: list) -> Any:
    """What `torch.library.custom_op` returns. Its functions come later: they may refer to it."""
    torch = importlib.import_module('torch')
    tags = [getattr(torch.Tag, tag) for tag in tags]
    return torch.library.CustomOpDef(namespace, name, schema, None, tags)


def set_operator(operator: Any, state: tuple) -> None:
    attributes, kernels, rules, vmap, casts = state
    # Later versions of PyTorch keep the casts here, and ignore a cast that they find there already.
    casts = {**casts, **attributes.pop('_autocast_dtype', {})}
    vars(operator).update(attributes)
    for device, kernel in kernels.items():
        operator.register_kernel(device, kernel)
    for cls, rule in rules.items():
        operator.register_torch_dispatch(cls, rule)
    if vmap is not None:
        operator.register_vmap(vmap)
    for device, dtype in casts.items():
        operator.register_autocast(device, dtype)


def operator_named(namespace: str, name: str, overload: str, definition: object) -> Any:
    """One of `torch.ops`. `definition` is an argument so that it is registered first."""
    packet = getattr(getattr(importlib.import_module('torch').ops, namespace), name)
    return getattr(packet, overload) if overload else packet
