"""The part of wire/ that makes arrays and their memory; its rules hold here too."""

import contextlib
import importlib
import sys

from ..buffers.growing import let_grow
from ..buffers.memory import as_shape, flat_memory, storage_bytes
from .placeholders import Placeholder


def set_array_state(array, state):
    if state and type(array) is not Placeholder:
        vars(array).update(state)


def make_array_owner(content, dtype, shape, order, writeable, cls=None):
    """An array over `content`: bytes are copied, so that it has memory of its own."""
    numpy = sys.modules.get('numpy') or importlib.import_module('numpy')
    dtype = numpy.dtype(dtype)
    if isinstance(content, bytes) or memoryview(content).readonly:
        content = bytearray(content) if order or cls else content
        array = numpy.frombuffer(content, numpy.uint8)
        if isinstance(content, bytes):
            array = array.copy()
    else:
        array = numpy.frombuffer(content, numpy.uint8)
    stored = tuple(shape[axis] for axis in order) if order else shape
    array = numpy.ndarray(stored, dtype, array) if not dtype.itemsize else as_shape(
        numpy, array, dtype, stored)
    if order:
        back = [0] * len(order)
        for place, axis in enumerate(order):
            back[axis] = place
        array = array.transpose(back)
    if cls is not None:
        array = array.view(cls)
    if not writeable:
        array.flags.writeable = False
    return array


def make_array_view(owner, offset, dtype, shape, strides, writeable, cls=None):
    if type(owner) is Placeholder:
        return owner
    numpy = sys.modules.get('numpy') or importlib.import_module('numpy')
    dtype = numpy.dtype(dtype)
    if dtype.hasobject:
        flat = owner.ravel(order='K')
        if not numpy.shares_memory(flat, owner):
            flat = owner.reshape(-1)
        array = numpy.lib.stride_tricks.as_strided(flat[offset // dtype.itemsize:], shape, strides)
    elif type(owner).__module__.partition('.')[0] == 'torch':
        # As in the process before, this keeps torch from moving the memory under the array.
        with contextlib.suppress(Exception):
            owner.detach().numpy()
        memory = numpy.frombuffer(storage_bytes(owner), numpy.uint8)
        array = numpy.ndarray(shape, dtype, memory, offset, strides)
    else:
        memory = flat_memory(numpy, owner)
        array = numpy.ndarray(shape, dtype, memory, offset, strides)
    if cls is not None:
        array = array.view(cls)
    if not writeable:
        array.flags.writeable = False
    return array


def make_storage(content):
    """A tensor of bytes whose storage the real ones share."""
    torch = importlib.import_module('torch')
    if len(content) == 0:
        return torch.empty(0, dtype=torch.uint8)
    if isinstance(content, bytes) or memoryview(content).readonly:
        return torch.frombuffer(bytearray(content), dtype=torch.uint8).clone()
    tensor = torch.frombuffer(content, dtype=torch.uint8)
    return tensor if let_grow(tensor) else tensor.clone()


def storage_on_array(array):
    numpy = sys.modules['numpy']
    return importlib.import_module('torch').from_numpy(flat_memory(numpy, array))
