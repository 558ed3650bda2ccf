"""pandas: frames, indexes and options."""

import sys

from ..buffers.memory import owner_of
from ..naming import is_plain, loaded
from ..support import ABSENT, adapter, reduces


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
    return NotImplemented


@adapter('pandas-options')
class PandasOptions:
    """Options that differ from their defaults."""

    @staticmethod
    def take():
        config = loaded('pandas._config.config')
        if config is None:
            return ABSENT
        changed = {}
        for key, option in config._registered_options.items():
            value = PandasOptions.value(config, key)
            if is_plain(value) and value != option.defval:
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
    def give(value):
        import pandas

        for key in PandasOptions.take() or ():
            if key not in value:
                pandas.reset_option(key)
        for key, each in value.items():
            pandas.set_option(key, each)
