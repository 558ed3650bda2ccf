"""Tensors of torch: storages are carried once, tensors are views of them.

Carried beside the data: requires_grad, grad, Parameters with their identity. Of the graph behind a
result only the gradients are carried that `backward()` of a single number gives.
"""

import contextlib
import ctypes
import pickle
import sys

from .arrays import vars_of
from ..buffers.memory import OUT_OF_BAND_BYTES, PICKLE_PROTOCOL, untyped_storage
from ..naming import loaded
from ..wire import (
    make_result, make_storage, make_tensor, make_torch_generator, set_scheduled, set_tensor,
    storage_on_array,
)

# A graph with more steps, or more bytes of leaves, is not gone through after each cell.
GRAPH_NODES = 10_000
GRAPH_BYTES = 64 * 1024 * 1024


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


def reduce_optimizer(pickler, optimizer):
    """A scheduler has an optimiser count its steps, by a `step` that its state leaves out."""
    reduced = optimizer.__reduce_ex__(PICKLE_PROTOCOL)
    if 'step' not in vars(optimizer) or len(reduced) < 3:
        return reduced
    counts = {key: vars(optimizer)[key] for key in ('_step_count', '_opt_called')
              if key in vars(optimizer)}
    return (*reduced[:2], (reduced[2], counts), None, None, set_scheduled)


def reduce_tensor(pickler, tensor):
    torch = sys.modules['torch']
    cls = type(tensor)
    if cls is not torch.Tensor and cls is not torch.nn.Parameter:
        return NotImplemented
    device = tensor.device.type
    if tensor.layout is not torch.strided or tensor.is_quantized or device not in ('cpu', 'cuda'):
        return NotImplemented
    if tensor.is_conj() or tensor.is_neg():
        return NotImplemented
    memory = memory_of(torch, pickler.run, tensor.detach())
    if tensor.grad_fn is not None:
        return reduce_result(torch, pickler, tensor, memory)
    state = {'grad': tensor.grad if tensor.is_leaf else None, 'dict': vars_of(tensor)}
    state = {key: value for key, value in state.items() if value is not None}
    made = (
        memory, tensor.dtype, tensor.storage_offset(), tuple(tensor.size()), tensor.stride(),
        tensor.requires_grad, cls is torch.nn.Parameter,
        '' if device == 'cpu' else str(tensor.device),
    )
    return make_tensor, made, state or None, None, None, set_tensor


def reduce_result(torch, pickler, tensor, memory):
    """One with a graph behind it. What `backward()` of a single number gives is computed here."""
    made = (
        memory, tensor.dtype, tensor.storage_offset(), tuple(tensor.size()), tensor.stride(),
        False, False, '' if tensor.device.type == 'cpu' else str(tensor.device),
    )
    leaves, is_used_up = graph_behind(tensor)
    gradients = None
    if not is_used_up and leaves is not None and tensor.numel() == 1:
        with contextlib.suppress(RuntimeError):
            gradients = torch.autograd.grad(tensor, leaves, retain_graph=True, allow_unused=True)
    if gradients is None:
        leaves = []
        if not is_used_up:
            pickler.leave_behind(
                'graph of a tensor: backward() works only in the process that computed it')
    return make_result, (made, leaves, gradients)


def graph_behind(tensor):
    """(leaves, whether `backward()` has used the graph up); no leaves where they are too much."""
    seen, waiting, leaves, nbytes = set(), [tensor.grad_fn], [], 0
    while waiting:
        node = waiting.pop()
        if node is None or node in seen:
            continue
        seen.add(node)
        leaf = getattr(node, 'variable', None)
        if leaf is not None:
            leaves.append(leaf)
            nbytes += leaf.numel() * leaf.element_size()
            if leaf._backward_hooks:
                # Code of the user, which runs with each backward pass.
                return None, False
        elif is_used(node):
            return None, True
        if len(seen) > GRAPH_NODES or nbytes > GRAPH_BYTES:
            return None, False
        waiting += [each for each, _ in node.next_functions]
    return leaves, False


def is_used(node):
    """Whether a step of the graph has given up the tensors that it had saved."""
    for name in dir(node):
        if name.startswith('_saved_'):
            try:
                getattr(node, name)
            except RuntimeError:
                return True
    return False


def memory_of(torch, run, tensor):
    storage = untyped_storage(tensor)
    key = (str(tensor.device), storage.data_ptr(), storage.nbytes())
    memory = run.storages.get(key)
    if memory is not None:
        return memory
    if tensor.device.type != 'cpu':
        flat = torch.tensor([], dtype=torch.uint8, device=tensor.device)
        tensor = flat.set_(storage, 0, (storage.nbytes(),), (1,)).cpu()
        storage = untyped_storage(tensor)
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
        return make_storage, (ctypes.string_at(memory.address, memory.nbytes),)
    content = (ctypes.c_ubyte * memory.nbytes).from_address(memory.address)
    return make_storage, (pickle.PickleBuffer(memoryview(content).cast('B')),)


def cuda_has_started():
    """Whether the process holds GPUs by torch; those it sees are fixed from then on."""
    # A module of that name may be the user's own.
    cuda = getattr(loaded('torch'), 'cuda', None)
    return hasattr(cuda, 'is_initialized') and bool(cuda.is_initialized())


def to_devices(registry):
    """Moves tensors that were on a GPU back to it; those whose GPU is not there stay.

    Each memory is moved once, so that views of it go on sharing it.
    """
    waiting, registry.gpu_tensors = registry.gpu_tensors, []
    moved = {}
    for ref, device in waiting:
        tensor = ref()
        if tensor is None:
            continue
        try:
            tensor.data = on_device(tensor.data, device, moved)
            if tensor.grad is not None:
                tensor.grad.data = on_device(tensor.grad.data, device, moved)
        except Exception:
            registry.gpu_tensors.append((ref, device))


def on_device(tensor, device, moved):
    """The tensor on that device. `moved` has the memories that are there already."""
    torch = sys.modules['torch']
    if tensor.device.type != 'cpu':
        return tensor
    storage = untyped_storage(tensor)
    key = (device, storage.data_ptr(), storage.nbytes())
    if key not in moved:
        flat = torch.tensor([], dtype=torch.uint8, device='cpu')
        flat.set_(storage, 0, (storage.nbytes(),), (1,))
        # The old memory is kept until all is moved: its address must not become another's.
        moved[key] = (storage, untyped_storage(flat.to(device)))
    view = torch.empty(0, dtype=tensor.dtype, device=device)
    return view.set_(moved[key][1], tensor.storage_offset(), tensor.size(), tensor.stride())


def reduce_torch_generator(pickler, generator):
    return make_torch_generator, (str(generator.device), generator.get_state())
