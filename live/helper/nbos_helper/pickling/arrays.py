"""NumPy arrays: memory is carried once, views stay views.

A view refers to the array at the end of its `base` chain, and that one to its memory. So views of
one array share it after loading too, and count as shared for the units.
"""

import contextlib
import ctypes
import mmap
import pickle
import sys

from ..buffers.memory import (
    OUT_OF_BAND_BYTES, PICKLE_PROTOCOL, address_of, behind_cython_view, memory_source, owner_of,
    untyped_storage,
)
from ..file_identity import identity_of_mapped
from ..internals import address_of_buffer
from ..naming import full_name
from ..room import require_memory
from .calls import Call
from .pickler import SharedLate
from ..wire import make_array_owner, make_array_view, make_memmap, set_array_state
from .addresses import HOLDS_ID, is_array_of_addresses

# NPY_ARRAY_WRITEABLE
WRITEABLE = 0x0400
BORROWED = 'an array that shares its memory with another object, and would become a copy'


def reduce_array(pickler, array):
    numpy = sys.modules['numpy']
    run, dtype, cls = pickler.run, array.dtype, type(array)
    owner = array if id(array) in run.cut else owner_of(numpy, array)
    if dtype.hasobject:
        # NumPy pickles these as a list.
        require_memory(array.nbytes)
        if cls is not numpy.ndarray or type(owner) is not numpy.ndarray or owner is array:
            return NotImplemented
        if not owner.dtype.hasobject or owner.dtype is not dtype:
            return NotImplemented
        return reduce_array_view(numpy, array, owner, cls)
    if cls is not numpy.ndarray:
        if cls is numpy.memmap and array.filename is not None and owner is array:
            return reduce_memmap(pickler, array)
        # A masked array's own pickle would copy shared memory, and forget a hard mask.
        is_masked = cls is getattr(sys.modules.get('numpy.ma'), 'MaskedArray', None)
        if not is_masked and not own_methods(numpy, cls).isdisjoint(('__reduce__', '__setstate__')):
            require_memory(array.nbytes)
            # One that only says that it does not support pickling is taken as any other.
            with contextlib.suppress(NotImplementedError):
                return array.__reduce_ex__(PICKLE_PROTOCOL)
    if owner is not array:
        return reduce_array_view(numpy, array, owner, cls)
    source = memory_source(array)
    if source is not None:
        return reduce_array_view(numpy, array, source, cls)
    if is_writeable(array) and is_borrowed(array):
        pickler.findings.remarks.append(BORROWED)
    if is_array_of_addresses(array if cls is numpy.ndarray else numpy.asarray(array)):
        pickler.findings.remarks.append(HOLDS_ID)
    return reduce_array_owner(numpy, pickler, array, cls)


def reduce_record(pickler, record):
    """One item of a structured array still shows that array's memory."""
    pickler.run.frozen.add(id(record))
    if record.base is not None and record.flags.writeable and record.dtype.names:
        pickler.findings.remarks.append(BORROWED)
    return NotImplemented


def is_borrowed(array) -> bool:
    """Whether Python code can reach the array's memory through its owner, as with ctypes."""
    owner = array.base.obj if type(array.base) is memoryview else array.base
    # Cython has allocated this memory for the array alone, as for a rotation of SciPy.
    if full_name(type(behind_cython_view(array.base))) == '_cyutility.array':
        return False
    # Loaded arrays lie in mapped blobs. A user's own map cannot be saved, and so has its own pin.
    if isinstance(owner, (sys.modules['numpy'].ndarray, mmap.mmap, pickle.PickleBuffer)):
        return False
    # A loaded view of a tensor finds that tensor again by its address.
    if isinstance(owner, ctypes.Array) and hasattr(owner, '_nbos_owner'):
        return False
    try:
        memoryview(owner).release()
    except (TypeError, ValueError, BufferError):
        return False
    return True


def own_methods(numpy, cls):
    names = set()
    for base in cls.__mro__:
        if base is numpy.ndarray:
            return names
        names.update(vars(base))
    return names


def dtype_code(dtype):
    return dtype.str if dtype.isbuiltin == 1 and dtype.metadata is None else dtype


def reduce_array_owner(numpy, pickler, array, cls):
    """An array with its memory, in the order that the memory has."""
    flags = array.flags
    shape, order, stored = array.shape, None, array
    if flags.c_contiguous:
        pass
    elif flags.f_contiguous:
        order = tuple(range(array.ndim))[::-1]
        stored = array.transpose(order)
    else:
        order = tuple(sorted(range(array.ndim), key=lambda axis: -abs(array.strides[axis])))
        stored = array.transpose(order)
        if not stored.flags.c_contiguous:
            require_memory(array.nbytes)
            stored, order = numpy.ascontiguousarray(array), None
    if 'torch' in sys.modules and array.nbytes:
        meet_storage(pickler, array)
    if array.nbytes < OUT_OF_BAND_BYTES:
        content = stored.tobytes()
    else:
        if array.dtype.isbuiltin != 1 or stored.dtype.kind in 'mM':
            # kinds that have no buffer protocol of their own
            stored = stored.view(numpy.ndarray).reshape(-1).view(numpy.uint8)
        content = pickle.PickleBuffer(stored)
    made = (content, dtype_code(array.dtype), shape, order, is_writeable(array))
    if cls is numpy.ndarray:
        return make_array_owner, made
    return make_array_owner, (*made, cls), vars_of(array), None, None, set_array_state


def meet_storage(pickler, array):
    """Notes whose memory this is, for a tensor made by torch.from_numpy; it may have come first."""
    run, address = pickler.run, address_of(array)
    run.array_at.setdefault(address, array)
    memory = run.storage_at.get(address)
    if memory is None:
        return
    pickler.findings.also.add(id(memory))
    if memory.array is None:
        memory.array = array
        if id(memory) in pickler.findings.storages:
            raise SharedLate('memory was written before the array that owns it was met')


def is_writeable(array):
    """`flags.writeable` warns of arrays that were broadcast."""
    return bool(array.flags.num & WRITEABLE)


def vars_of(array):
    return dict(getattr(array, '__dict__', {})) or None


def reduce_array_view(numpy, array, owner, cls):
    if array.dtype.hasobject:
        start = address_of(owner)
    elif isinstance(owner, numpy.ndarray):
        start = numpy.lib.array_utils.byte_bounds(owner)[0] if hasattr(
            numpy.lib, 'array_utils') else numpy.byte_bounds(owner)[0]
    elif type(owner).__module__ == 'torch':
        start = untyped_storage(owner).data_ptr()
    else:
        start = address_of_buffer(owner)
    made = (
        owner, address_of(array) - start, dtype_code(array.dtype), array.shape, array.strides,
        is_writeable(array),
    )
    if cls is numpy.ndarray:
        return make_array_view, made
    state = vars_of(array)
    if cls is numpy.memmap and array._mmap is not None:
        state['_mmap'] = Call(getattr, owner, '_mmap', None)
    return make_array_view, (*made, cls), state, None, None, set_array_state


def reduce_memmap(pickler, array):
    path, mode = str(array.filename), {'w+': 'r+'}.get(array.mode, array.mode)
    identity = identity_of_mapped(array, path)
    if identity is None:
        return pickler.placeholder(f'memory map of {path}', 'its file was deleted or replaced')
    pickler.findings.files[path] = identity
    if mode == 'r+':
        pickler.findings.writes.add(path)
    order = 'C' if array.flags.c_contiguous else 'F'
    return make_memmap, (path, mode, array.offset, array.shape, array.dtype, order)
