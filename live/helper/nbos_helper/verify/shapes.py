"""Reads one object without pickling it, because a lossy pickle always agrees with itself.

Nothing here calls the user's code or changes an object. Large arrays and containers are sampled:
the hashes of blobs already protect their bytes.
"""

from __future__ import annotations

import array
import builtins
import collections
import contextlib
import copyreg
import enum
import functools
import io
import marshal
import random
import sys
import types
import zlib
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from ..internals import read_bytes
from ..libraries.keras import COMPILED
from ..library_tables import LIBRARIES
from ..naming import full_name, is_importable, is_of_library, type_name
from ..pickling.ended import has_ended
from ..pickling.refused import refusal_of
from ..pickling.side_effects import PICKLING_METHODS
from ..pickling.tensors import is_plain_tensor
from ..pickling.values import GLOBAL_GENERATORS
from ..pickling.whole import KEEP_ALL, SCALARS
from ..support import COMPARED, ENDED, REDUCERS, TRANSIENT, entry_for

SAMPLED_ITEMS = 100
WHOLE_ARRAY_ITEMS = 65_536
SAMPLED_ARRAY_ITEMS = 4_096
BLOCK_BYTES = 4_096
SAMPLED_BLOCKS = 64
SHORT_TEXT = 40
# Objects of these packages belong to their process, and are created anew when they are loaded.
PROCESS_PACKAGES = frozenset(
    'logging weakref _weakrefset os typing tqdm matplotlib mpl_toolkits tensorboard tensorboardX'
    ' IPython ipykernel'.split()
)
# Private attributes in which PyTorch and Keras keep weights and layers.
PRIVATE_DATA = frozenset('_parameters _buffers _modules _layers _value'.split())


class Shape(NamedTuple):
    """What is compared of one object."""

    # Text that is equal for equal objects, not counting their parts.
    content: str = ''
    # The objects that it holds, by the Python syntax that reaches them: `.weight`, `[3]`.
    parts: dict[str, Any] = {}
    # `container` and `instance` are mutable, so it matters which variables share them.
    identity: str = ''
    # Checksum of a dict's key order, or of a tensor's memory. '' is equal to any checksum.
    detail: str = ''
    # A library pickles this object in its own way, and may copy or reorder the containers in it.
    is_rebuilt: bool = False
    # True for a dict with all its entries in `parts`. Its `content` is its length.
    has_all_keys: bool = False


# A copy of this shape differs from any original that can be read.
UNREADABLE = Shape('unreadable')


def shape_of(obj: Any) -> Shape | None:
    """None for an object that is not compared."""
    if type(obj) is dict and len(LIBRARIES.address_of(obj) or ()) == 1:
        # Each process has its own global variables of a library.
        return None
    try:
        return reader_of(type(obj))(obj)
    except Exception:
        return UNREADABLE


def scalar_text(value: Any) -> str:
    if type(value) in (str, bytes) and len(value) > SHORT_TEXT:
        data = value if type(value) is bytes else value.encode(errors='surrogatepass')
        return f'{value[:SHORT_TEXT]!r}… {len(value)} {checksum(data)}'
    if type(value) is int and value.bit_length() > 128:
        return checksum(hex(value).encode())
    return repr(value)


def checksum(data: Any) -> str:
    return f'{zlib.crc32(data):08x}'


def checksum_of_scalars(values: Sequence) -> str:
    # Later versions of marshal also record which strings are the same object.
    return checksum(marshal.dumps(values, 2))


def are_scalars(values: Sequence) -> bool:
    return SCALARS.issuperset(map(type, values))


def sampled(count: int, most: int = SAMPLED_ITEMS) -> Sequence[int]:
    """Evenly spaced indexes, with the first and the last."""
    return range(count) if count <= most else [(count - 1) * at // (most - 1) for at in range(most)]


def items_shape(items: Sequence, identity: str) -> Shape:
    if are_scalars(items):
        return Shape(f'{len(items)} {checksum_of_scalars(items)}', {}, identity)
    return Shape(str(len(items)), {f'[{at}]': items[at] for at in sampled(len(items))}, identity)


def dict_shape(base: Any, obj: Any) -> Shape:
    keys, values = list(base.keys(obj)), list(base.values(obj))
    order = checksum_of_scalars(keys) if are_scalars(keys) else ''
    if order and len(keys) > SAMPLED_ITEMS and are_scalars(values):
        return Shape(str(len(keys)), {}, 'container', order + checksum_of_scalars(values))
    parts = {}
    for at in sampled(len(keys)):
        if type(keys[at]) in SCALARS:
            parts[f'[{scalar_text(keys[at])}]'] = values[at]
        else:
            parts[f'.keys()[{at}]'], parts[f'.values()[{at}]'] = keys[at], values[at]
    return Shape(str(len(keys)), parts, 'container', order, has_all_keys=len(keys) <= SAMPLED_ITEMS)


def deque_shape(obj: Any) -> Shape:
    shape = items_shape(list(collections.deque.__iter__(obj)), 'container')
    return shape._replace(parts={**shape.parts, '.maxlen': obj.maxlen})


def defaultdict_shape(obj: Any) -> Shape:
    shape = dict_shape(dict, obj)
    return shape._replace(parts={**shape.parts, '.default_factory': obj.default_factory})


def set_shape(base: Any, obj: Any) -> Shape:
    """The order of a set may differ, so its members are compared by a sum of checksums."""
    total = sum(zlib.crc32(member_text(each).encode()) for each in base.__iter__(obj))
    return Shape(f'{base.__len__(obj)} {total}', {}, 'container' if base is set else '')


def member_text(member: Any) -> str:
    if type(member) in SCALARS:
        return scalar_text(member)
    shape = shape_of(member) or Shape()
    scalars = [(key, scalar_text(part)) for key, part in shape.parts.items()
               if type(part) in SCALARS and not shape.is_rebuilt]
    return f'{full_name(type(member))} {shape.content} {sorted(scalars)}'


def array_shape(obj: Any) -> Shape:
    numpy = sys.modules['numpy']
    plain = numpy.ndarray.view(obj, numpy.ndarray)
    dtype = plain.dtype if plain.dtype.isnative else plain.dtype.newbyteorder('=')
    form = f'{dtype} {plain.shape}'
    # The bytes of these types hold addresses or padding.
    if dtype.hasobject or dtype.names or dtype.char in 'gG':
        items = {f'.flat[{at}]': plain.item(at) for at in sampled(plain.size)}
        return Shape(form, {} if dtype.char in 'gG' else items, 'container', is_rebuilt=True)
    if plain.size > WHOLE_ARRAY_ITEMS:
        plain = plain.flat[::plain.size // SAMPLED_ARRAY_ITEMS | 1]
    return Shape(f'{form} {checksum(plain.astype(dtype, copy=False).tobytes())}', {}, 'container')


def tensor_shape(tensor: Any) -> Shape:
    """The memory of a GPU is not read: the copy was loaded from a host copy of that memory."""
    torch = sys.modules['torch']
    with torch._C.DisableTorchFunction():
        if not is_plain_tensor(torch, tensor):
            return Shape(str(tensor.dtype))
        memory = ''
        if not tensor.is_cuda and tensor.numel() > 0:
            last = sum((size - 1) * step for size, step in zip(tensor.shape, tensor.stride()))
            memory = checksum_of_memory(tensor.data_ptr(), (last + 1) * tensor.element_size())
        form = f'{tensor.dtype} {tuple(tensor.shape)} {tensor.stride()} {tensor.requires_grad}'
        return Shape(form, {'.grad': tensor.grad} if tensor.is_leaf else {}, 'instance', memory)


def checksum_of_memory(address: int, nbytes: int) -> str:
    starts = [at * BLOCK_BYTES for at in sampled(-(-nbytes // BLOCK_BYTES), SAMPLED_BLOCKS)]
    blocks = [read_bytes(address + at, min(BLOCK_BYTES, nbytes - at)) for at in starts]
    return checksum(b''.join(blocks))


def frame_shape(frame: Any) -> Shape:
    """Reads the columns from the block manager: indexing the frame would fill its caches."""
    parts = {f'.iloc[:, {at}]': frame._mgr.iget_values(at) for at in sampled(frame.shape[1])}
    parts.update({'.index': frame.index, '.columns': frame.columns, '.attrs': frame.attrs})
    return Shape(str(frame.shape), parts, 'instance', is_rebuilt=True)


def series_shape(series: Any) -> Shape:
    parts = {'.values': series._values, '.index': series.index, '.name': series.name}
    return Shape('', parts, 'instance', is_rebuilt=True)


def column_shape(column: Any) -> Shape:
    """An index or an extension array of pandas."""
    parts = {f'[{at}]': column[at] for at in sampled(len(column), 16)}
    return Shape(f'{column.dtype.name} {len(column)}', parts, is_rebuilt=True)


def function_shape(function: Any) -> Shape:
    if is_importable(function):
        return Shape(function.__qualname__)
    parts = {'.__defaults__': function.__defaults__, '.__kwdefaults__': function.__kwdefaults__}
    for at, cell in enumerate(function.__closure__ or ()):
        with contextlib.suppress(ValueError):
            parts[f'.__closure__[{at}]'] = cell.cell_contents
    return Shape(checksum(function.__code__.co_code), parts)


def class_shape(cls: type) -> Shape:
    """A metaclass builds its classes in its own way, so only plain classes are read."""
    is_read = type(cls) is type and type_name(cls, '__module__') == '__main__'
    public = {f'.{key}': value for key, value in vars(cls).items() if is_read and key[:1] != '_'}
    return Shape(type_name(cls, '__name__'), public)


def attributes_of(obj: Any, slots: dict[str, Any]) -> dict[str, Any]:
    found = {}
    with contextlib.suppress(AttributeError):
        found.update(object.__getattribute__(obj, '__dict__'))
    for key, slot in slots.items():
        with contextlib.suppress(AttributeError):
            found[key] = slot.__get__(obj)
    return {key: value for key, value in found.items() if type(key) is str}


def instance_reader(cls: type, read_base: Callable[[Any], Shape] | None) -> Callable[[Any], Shape]:
    """A library that pickles its objects itself drops and refills private caches. Skip those."""
    members = {key: each for base in reversed(cls.__mro__) for key, each in vars(base).items()}
    slots = {key: each for base in cls.__mro__ if '__slots__' in vars(base)
             for key, each in vars(base).items() if type(each) is types.MemberDescriptorType}
    is_rebuilt = cls in copyreg.dispatch_table or any(
        name in vars(base) for base in cls.__mro__[:-1] for name in PICKLING_METHODS
        if base not in KEEP_ALL and is_of_library(base) and full_name(base) not in READERS)
    # The helper itself pickles some classes of libraries, and creates their private parts anew.
    is_rebuilt |= is_of_library(cls) and entry_for(REDUCERS, cls) is not None
    transient = entry_for(TRANSIENT, cls) or ()
    # As with tuples, it does not matter which equal values are one object: loading may merge them.
    is_value = (is_of_library(cls) and members['__eq__'] is not object.__eq__
                and getattr(members.get('__dataclass_params__'), 'frozen', False))

    def is_compared(key: str) -> bool:
        is_cached = key in members and key not in slots and hasattr(type(members[key]), '__get__')
        return not is_rebuilt or key in PRIVATE_DATA or not (
            key[:1] == '_' or is_cached or key in COMPILED)

    def read(obj: Any) -> Shape:
        shape = read_base(obj) if read_base else Shape()
        own = {f'.{key}': value for key, value in attributes_of(obj, slots).items()
               if is_compared(key) and key not in transient}
        identity = shape.identity or ('instance' if own and not is_value else '')
        return shape._replace(parts={**shape.parts, **own}, identity=identity,
                              is_rebuilt=is_rebuilt)

    return read


def state_reader(state_of: Callable[[Any], Any]) -> Callable[[Any], Shape]:
    return lambda obj: Shape('', {'.state': state_of(obj)}, 'instance', is_rebuilt=True)


def generator_reader(state_of: Callable[[Any], Any]) -> Callable[[Any], Shape | None]:
    """A global generator is no part of the variable that refers to it, as `shuffle` does."""
    read = state_reader(state_of)
    return lambda obj: None if any(getattr(sys.modules.get(module), name, None) is obj
                                   for module, name in GLOBAL_GENERATORS) else read(obj)


def fields_reader(*names: str) -> Callable[[Any], Shape]:
    return lambda obj: Shape('', {f'.{name}': getattr(obj, name) for name in names})


# By the name of a base class, so that no library is imported. Subclasses add their attributes.
READERS: dict[str, Callable[[Any], Shape]] = {
    'builtins.list': lambda obj: items_shape(list.copy(obj), 'container'),
    'builtins.tuple': lambda obj: items_shape(list(tuple.__iter__(obj)), ''),
    'collections.deque': deque_shape,
    'collections.OrderedDict': functools.partial(dict_shape, collections.OrderedDict),
    'collections.defaultdict': defaultdict_shape,
    'builtins.dict': functools.partial(dict_shape, dict),
    'builtins.frozendict': lambda obj: dict_shape(vars(builtins)['frozendict'], obj),
    'builtins.set': functools.partial(set_shape, set),
    'builtins.frozenset': functools.partial(set_shape, frozenset),
    'builtins.str': lambda obj: Shape(scalar_text(str.__str__(obj))),
    'builtins.int': lambda obj: Shape(scalar_text(int.__index__(obj))),
    'builtins.float': lambda obj: Shape(float.hex(obj)),
    'builtins.bytearray': lambda obj: Shape(checksum(obj), {}, 'container'),
    'builtins.BaseException': lambda obj: Shape(
        '', {'.args': vars(BaseException)['args'].__get__(obj)}),
    'array.array': lambda obj: Shape(checksum(array.array.tobytes(obj)), {}, 'container'),
    '_io.BytesIO': state_reader(io.BytesIO.getvalue),
    '_io.StringIO': state_reader(io.StringIO.getvalue),
    'functools.partial': fields_reader('func', 'args', 'keywords'),
}
# The same, for classes whose attributes are not read.
WHOLE_READERS: dict[str, Callable[[Any], Shape | None]] = {
    'builtins.type': class_shape,
    'builtins.function': function_shape,
    'builtins.method': fields_reader('__self__'),
    # A finished task is loaded as a future.
    '_asyncio.Future': lambda future: None,
    'builtins.module': lambda module: Shape(),
    'builtins.lazy_import': lambda lazy: Shape(repr(lazy)),
    'builtins.sentinel': lambda value: Shape(repr(value), {}, 'instance'),
    'random.Random': generator_reader(random.Random.getstate),
    'numpy.ndarray': array_shape,
    'numpy.random._generator.Generator': state_reader(lambda obj: obj.bit_generator.state),
    'numpy.random.mtrand.RandomState': generator_reader(lambda obj: obj.get_state(legacy=False)),
    # A variable that a traced function created is loaded as an ordinary variable.
    'tensorflow.python.ops.variables.Variable': lambda variable: None,
    'torch.Tensor': tensor_shape,
    'torch._C.Generator': state_reader(lambda obj: obj.get_state()),
    # Holds the stack frame of its caller, which is a frame of the loader in a copy.
    'patsy.eval.EvalEnvironment': fields_reader(),
    'jaxlib._jax.ArrayImpl': lambda obj: array_shape(sys.modules['numpy'].asarray(obj)),
    'pandas.core.frame.DataFrame': frame_shape,
    'pandas.DataFrame': frame_shape,
    'pandas.core.series.Series': series_shape,
    'pandas.Series': series_shape,
    'pandas.core.indexes.base.Index': column_shape,
    'pandas.Index': column_shape,
    'pandas.core.arrays.base.ExtensionArray': column_shape,
    'pandas.api.extensions.ExtensionArray': column_shape,
}
# Immutable values whose `repr` shows all that they hold.
SHOWN_BY_REPR = frozenset(
    'builtins.range datetime.date datetime.time datetime.timedelta decimal.Decimal'
    ' fractions.Fraction uuid.UUID pathlib.PurePath pathlib._local.PurePath re.Pattern numpy.dtype'
    ' numpy.generic torch.dtype'.split()
)


@functools.lru_cache(maxsize=1024)
def reader_of(cls: type) -> Callable[[Any], Shape | None]:
    """The cache holds classes of the user, so each check clears it when it ends."""
    names = list(map(full_name, cls.__mro__))
    if issubclass(cls, enum.Enum):
        return lambda member: Shape(str(member._name_))
    if not SHOWN_BY_REPR.isdisjoint(names):
        shown = next(base for base in cls.__mro__ if is_of_library(base))
        # A time zone may show its address.
        return lambda value: Shape(scalar_text(shown.__repr__(value).partition('tzinfo=')[0]))
    for name in names:
        if name in WHOLE_READERS:
            return WHOLE_READERS[name]
    compared = entry_for(COMPARED, cls)
    if compared is not None:
        return fields_reader(*compared)
    packages = {name.partition('.')[0] for name in names if name != 'typing.Generic'}
    if refusal_of(cls) is not None or not PROCESS_PACKAGES.isdisjoint(packages):
        return lambda obj: Shape()
    read = instance_reader(cls, next((READERS[name] for name in names if name in READERS), None))
    if entry_for(ENDED, cls) is None:
        return read
    return lambda obj: None if has_ended(obj) else read(obj)
