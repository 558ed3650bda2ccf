"""Tensors of torch: storages are carried once, tensors are views of them.

Carried beside the data: requires_grad, grad, hooks, Parameters with their identity. The graph
behind a result never travels: its values do, and `backward()` raises where the graph is not.
"""

import pickle
import sys
from typing import Any

from ..buffers.memory import OUT_OF_BAND_BYTES, PICKLE_PROTOCOL, untyped_storage
from ..gpu.copies import SKIPPED
from ..gpu.overlaps import GpuRange
from ..internals import buffer_at, read_bytes
from ..origins import cells_of_nodes
from ..wire import (
    as_subclass, call, graph_left_behind, in_inference_mode, make_computed, make_storage,
    make_tensor, set_tensor, storage_on_array,
)
from .arrays import vars_of
from .graphs import Fate, search_graph

# Keep this wording: gateways of 0.2 recognize the pin by it.
LIVE_GRAPH = 'graph of a tensor: backward() works only in the process that computed it'
SHARED_MEMORY = 'shared memory: after a move, call share_memory() again'
# A subclass with one of these keeps its values in its own way.
OWN_WAYS = {'__torch_dispatch__', '__reduce_ex__', '__reduce__', '__getstate__', '__slots__'}


class StorageMemory:
    """The memory of one storage during a capture. Stands for it in pickles, by its identity."""

    __slots__ = ('tensor', 'address', 'nbytes', 'array')

    def __init__(self, tensor, address, nbytes):
        # keeps the memory alive
        self.tensor = tensor
        self.address = address
        self.nbytes = nbytes
        # the NumPy array that owns the memory, for torch.from_numpy
        self.array = None


def reduce_tensor(pickler, tensor):
    torch = sys.modules['torch']
    if type(tensor) in (torch.Tensor, torch.nn.Parameter):
        return take_apart(torch, pickler, tensor)
    # Each attribute would call `__torch_function__` of the subclass.
    with torch._C.DisableTorchFunction():
        return take_apart(torch, pickler, tensor)


def take_apart(torch, pickler, tensor):
    node = tensor.grad_fn
    if is_plain_tensor(torch, tensor):
        if tensor.is_cuda:
            pickler.findings.cards = max(pickler.findings.cards, tensor.device.index + 1)
            pickler.findings.gpu_ranges.append(range_of(untyped_storage(tensor)))
        make, arguments = make_tensor, (
            memory_of(torch, pickler.run, tensor.detach()), tensor.dtype, tensor.storage_offset(),
            tuple(tensor.size()), tensor.stride(), tensor.requires_grad and node is None,
            type(tensor) is torch.nn.Parameter,
            '' if tensor.device.type == 'cpu' else str(tensor.device),
        )
        if type(tensor) not in (torch.Tensor, torch.nn.Parameter):
            make, arguments = as_subclass, (type(tensor), arguments)
    elif tensor.is_cuda and not pickler.run.copies.by_library(pickler, tensor.device.index, 0):
        return SKIPPED
    else:
        # torch's own pickle has the values, but neither gradient nor hooks.
        reduced = tensor.__reduce_ex__(PICKLE_PROTOCOL)
        if len(reduced) > 2:
            return reduced
        make, arguments = call, reduced
    if type(tensor) is torch.nn.Parameter and is_shared_with_processes(tensor):
        pickler.leave_behind(SHARED_MEMORY)
    if node is not None:
        fate, leaves, is_freed, nodes = search_graph(node)
        if fate is None and not is_freed and id(tensor) not in pickler.run.recomputed:
            pickler.leave_behind(LIVE_GRAPH, 'graph')
        fate = tuple(fate or Fate(True, graph_left_behind(cells_of_nodes(nodes))))
        make, arguments = make_computed, (make, arguments, type(node).__name__, fate, leaves)
    elif tensor.is_inference():
        make, arguments = in_inference_mode, (make, arguments)
    return make, arguments, state_of(tensor) or None, None, None, set_tensor


def range_of(storage: Any) -> GpuRange:
    start = storage.data_ptr()
    is_own = getattr(storage, 'resizable', bool)()
    return GpuRange(start, start + storage.nbytes(), 0, not is_own)


def is_plain_tensor(torch, tensor):
    """Whether a tensor is nothing but a view of its storage."""
    cls, own = type(tensor), (torch.Tensor, torch.nn.Parameter)
    is_plain_class = cls in own or not any(
        OWN_WAYS & vars(base).keys() for base in cls.__mro__ if base not in own[1].__mro__)
    return (
        is_plain_class and tensor.layout is torch.strided
        and tensor.device.type in ('cpu', 'cuda') and not tensor.is_quantized
        and not tensor.is_conj() and not tensor.is_neg() and not getattr(tensor, 'is_nested', False)
    )


def is_shared_with_processes(tensor: Any) -> bool:
    """After `share_memory()`. A storage that maps a file of weights calls itself shared too."""
    try:
        return tensor.is_shared() and not tensor.is_cuda and (
            untyped_storage(tensor)._get_shared_fd() >= 0)
    except (RuntimeError, AttributeError):
        return False


def state_of(tensor):
    """What a tensor holds beside its values; see `set_tensor`."""
    state = {'dict': vars_of(tensor), 'retains_grad': tensor.retains_grad or None}
    if tensor.is_leaf or tensor.retains_grad:
        state['grad'] = tensor.grad
    if tensor.is_leaf:
        # The hooks of a result belong to its graph.
        for name in ('_backward_hooks', '_post_accumulate_grad_hooks'):
            state[name] = getattr(tensor, name, None)
        if tensor.requires_grad and getattr(tensor, 'grad_dtype', tensor.dtype) != tensor.dtype:
            state['grad_dtype'] = (tensor.grad_dtype,)
    return {key: value for key, value in state.items() if value is not None}


def memory_of(torch, run, tensor):
    storage = untyped_storage(tensor)
    key = (str(tensor.device), storage.data_ptr(), storage.nbytes())
    memory = run.storages.get(key)
    if memory is not None:
        return memory
    if tensor.device.type != 'cpu':
        copy = run.copies.of_storage(torch, key, tensor)
        if copy is None:
            return StorageMemory(None, 0, 0)
        storage = copy.storage
        if copy.content_hash is not None:
            run.prints[storage.data_ptr(), storage.nbytes()] = copy.content_hash
    memory = StorageMemory(storage, storage.data_ptr(), storage.nbytes())
    if memory.nbytes > 0:
        run.storages[key] = memory
        if key[0] == 'cpu':
            run.storage_at[memory.address] = memory
            memory.array = run.array_at.get(memory.address)
    return memory


def reduce_storage_memory(pickler, memory):
    if memory.array is not None and memory.array.nbytes >= memory.nbytes:
        return storage_on_array, (memory.array,)
    pickler.findings.storages.add(id(memory))
    if memory.nbytes < OUT_OF_BAND_BYTES:
        return make_storage, (read_bytes(memory.address, memory.nbytes),)
    content = buffer_at(memory.address, memory.nbytes)
    # Never wrap a memoryview in a PickleBuffer: CPython up to 3.12 crashes when the garbage
    # collector clears a memoryview whose buffer is still exported.
    return make_storage, (pickle.PickleBuffer(content),)
