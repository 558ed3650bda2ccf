"""Where arrays, tensors and buffers keep their content."""

from ..internals import buffer_at

PICKLE_PROTOCOL = 5
# Buffers of at least this many bytes lie outside a unit's skeleton, each a blob of its own.
OUT_OF_BAND_BYTES = 16 * 1024


def behind_cython_view(base):
    """For the base of an array that Cython made from a typed memoryview, the memory's owner."""
    is_cython = type(base) is memoryview and type(base.obj).__name__ == '_memoryviewslice'
    return base.obj.base if is_cython else base


def owner_of(numpy, array):
    """The array whose memory this one shows; itself when it has its own."""
    ndarray = numpy.ndarray
    base = array.base
    while (base := behind_cython_view(base)) is not None:
        if isinstance(base, ndarray):
            array = base
        elif type(base).__name__ != 'DummyArray':
            return array
        base = base.base
    return array


def memory_source(array):
    """An object of the user that owns the memory of an array: bytearray, array.array, tensor."""
    base = array.base
    if type(base) is memoryview:
        base = base.obj
    if base is None:
        return None
    name = f'{type(base).__module__}.{type(base).__name__}'
    return base if name in ('builtins.bytearray', 'array.array', 'torch.Tensor') else None


def address_of(array):
    return array.__array_interface__['data'][0]


def as_shape(numpy, memory, dtype, shape):
    """In place where the array owns its memory, so that it still does."""
    if memory.base is None:
        memory.dtype = dtype
        memory.shape = shape
        return memory
    return memory.view(dtype).reshape(shape)


def flat_memory(numpy, owner):
    """All bytes of an owner as an array."""
    if not isinstance(owner, numpy.ndarray):
        return numpy.frombuffer(owner, numpy.uint8)
    plain = owner.view(numpy.ndarray)
    order = sorted(range(plain.ndim), key=lambda axis: -abs(plain.strides[axis]))
    return plain.transpose(order).reshape(-1).view(numpy.uint8)


def untyped_storage(tensor):
    if hasattr(tensor, 'untyped_storage'):
        return tensor.untyped_storage()
    storage = tensor.storage()
    return getattr(storage, '_storage', storage)


def storage_bytes(tensor):
    """A writable buffer over the whole storage of a CPU tensor; valid while the tensor lives."""
    storage = untyped_storage(tensor)
    buffer = buffer_at(storage.data_ptr(), storage.nbytes())
    buffer._nbos_owner = storage
    return buffer
