"""pandas: frames, indexes and options."""

import io
import operator
import sys
from typing import Any

from ..buffers.memory import PICKLE_PROTOCOL, owner_of
from ..kernel import INLINE_BYTES
from ..naming import is_plain, loaded
from ..pickling.calls import Call, with_attributes
from ..pickling.ended import ends_when, reduce_ended
from ..pickling.whole import reduce_whole, with_left_out
from ..support import ABSENT, adapter, place, reduces

# Arrow buffers are saved as they are if they exceed the column's data by at most this factor.
MOST_OVERSIZE = 1.1
ends_when(lambda reader: reader.handles.handle.closed,
          'pandas.io.json._json.JsonReader', 'pandas.api.typing.JsonReader')


def copies_on_write():
    """Whether this pandas keeps frames that share memory apart when one is written to."""
    pandas = sys.modules['pandas']
    if int(pandas.__version__.partition('.')[0]) >= 3:
        return True
    try:
        return pandas.options.mode.copy_on_write is True
    except Exception:
        return False


@reduces('pandas.core.internals.blocks.Block', 'pandas.core.internals.managers.BaseBlockManager')
def reduce_blocks(pickler, holder):
    """Under copy-on-write sharing is bookkeeping of pandas, lost by pickling: each its own copy.

    Sharing the memory without the books would let a write to one frame show in the other.
    """
    if copies_on_write():
        for block in getattr(holder, 'blocks', (holder,)):
            values = block.values
            pickler.run.cut.update((id(values), id(getattr(values, '_ndarray', None))))
    return NotImplemented


@reduces('pandas.core.indexes.base.Index', 'pandas.Index')
def reduce_index(pickler, index):
    """An index never changes, so frames may share it without being one unit."""
    frozen = pickler.run.frozen
    numpy = sys.modules['numpy']
    frozen.add(id(index))
    data = getattr(index, '_data', None)
    for each in (data, getattr(data, '_ndarray', None)):
        if each is not None:
            frozen.add(id(each))
            if isinstance(each, numpy.ndarray):
                frozen.add(id(owner_of(numpy, each)))
    return NotImplemented


@reduces('pandas.core.generic.NDFrame')
def reduce_frame(pickler, frame):
    # One list for all frames, part of the state of each.
    pickler.run.frozen.add(id(type(frame)._metadata))
    # pandas leaves out what the user has attached, as with `frame.name = 'train'`.
    attached = {key: value for key, value in vars(frame).items()
                if key[:1] != '_' and not hasattr(type(frame), key)}
    is_entangled = copies_on_write() and any(map(shares_objects, frame._mgr.blocks))
    if not attached and not is_entangled:
        return NotImplemented
    make, arguments, state, *rest = frame.__reduce_ex__(PICKLE_PROTOCOL)
    if is_entangled:
        state = {**state, '_mgr': Call(operator.methodcaller('copy', deep=True), state['_mgr'])}
    return with_left_out(pickler, frame, (make, arguments, state, *rest), attached)


def shares_objects(block: Any) -> bool:
    """Whether a pickle would join this block to another that only copy-on-write keeps apart."""
    refs = getattr(block, 'refs', None)
    if refs is None or not refs.has_reference():
        return False
    others = [ref() for ref in refs.referenced_blocks if ref() is not block]
    return type(block.values) is not sys.modules['numpy'].ndarray or any(
        getattr(other, 'values', None) is block.values for other in others)


@adapter('pandas-options')
class PandasOptions:
    """Options that differ from their defaults."""

    @staticmethod
    def take(plain: bool = True):
        config = loaded('pandas._config.config')
        if config is None:
            return ABSENT
        changed = {}
        for key, option in config._registered_options.items():
            value = PandasOptions.value(config, key)
            if value is not option.defval and is_plain(value) == plain and value != option.defval:
                changed[key] = value
        return changed

    @staticmethod
    def value(config, key):
        """Without get_option, which warns of deprecated keys."""
        at = config._global_config
        for part in key.split('.'):
            at = at[part]
        return at

    @staticmethod
    def give(value, plain: bool = True):
        import pandas

        for key in PandasOptions.take(plain) or ():
            if key not in value:
                pandas.reset_option(key)
        for key, each in value.items():
            pandas.set_option(key, each)


@place('formatters of pandas')
class PandasFormatters:
    """The options that hold a function, such as `display.float_format`."""

    # Once there were some, their absence is saved too.
    had = False

    @staticmethod
    def take() -> dict:
        found = PandasOptions.take(plain=False) or {}
        PandasFormatters.had |= bool(found)
        return {'options': found} if PandasFormatters.had else {}

    @staticmethod
    def give(value: dict) -> None:
        PandasFormatters.had = True
        PandasOptions.give(value['options'], plain=False)


@reduces('pandas.core.arrays.arrow.array.ArrowExtensionArray', 'pandas.arrays.ArrowExtensionArray')
def reduce_arrow_column(pickler: Any, column: Any) -> Any:
    """pandas pickles a copy of the column, which every capture would have to make and hash."""
    chunked = vars(column).get('_pa_array')
    if chunked is None or chunked.nbytes <= chunked.num_chunks * INLINE_BYTES:
        return reduce_whole(pickler, column)
    arrow = sys.modules['pyarrow']
    # Arrow's types are singletons, and must not join the frames that use them.
    pickler.run.frozen.add(id(chunked.type))
    chunks = [without_unused(arrow, chunk) for chunk in chunked.chunks]
    return with_attributes(column, _pa_array=Call(arrow.chunked_array, chunks), _cache={})


def without_unused(arrow: Any, chunk: Any) -> Any:
    """A slice has the buffers of the whole column. Of strings, only the offsets are copied."""
    if chunk.get_total_buffer_size() <= chunk.nbytes * MOST_OVERSIZE:
        return chunk
    if chunk.type != arrow.large_string() or len(chunk) == 0:
        return arrow.concat_arrays([chunk])
    _, offsets, text = chunk.buffers()
    offsets = sys.modules['numpy'].frombuffer(offsets, 'int64', len(chunk) + 1, 8 * chunk.offset)
    return arrow.Array.from_buffers(chunk.type, len(chunk), [
        arrow.concat_arrays([chunk.is_valid()]).buffers()[1] if chunk.null_count else None,
        arrow.py_buffer(offsets - offsets[0]), text[int(offsets[0]):int(offsets[-1])]])


@ends_when(lambda reader: reader.handles.handle.closed, 'pandas.io.parsers.readers.TextFileReader')
def reduce_closed_reader(pickler: Any, reader: Any) -> tuple:
    """With `nrows=0` the reader only ever closes its parser, so any closable object will do."""
    return reduce_ended(pickler, reader, _engine=Call(io.StringIO), nrows=0)
