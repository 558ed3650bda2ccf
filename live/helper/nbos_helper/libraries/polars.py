"""Polars: large frames, SQL contexts, and the seed, which cannot be read back."""

import copy
import functools
import operator
import pickle
import sys
from typing import Any

from ..buffers.arrow_export import UnknownLayout, chunks_of
from ..buffers.arrow_ipc import schema_message, stream_parts
from ..buffers.memory import OUT_OF_BAND_BYTES
from ..pickling.calls import Call, with_attributes
from ..pickling.whole import reduce_whole
from ..process.sessions import CALLED, WATCHED, session
from ..room import require_memory
from ..support import reduces

WATCHED['polars._plr'] = WATCHED['polars.polars'] = ('set_random_seed',)
# `allow_file_reads` and `allow_file_writes` cannot be read back, but change the answers to these
# statements. Neither names a file.
FILE_STATEMENTS = ('select * from read_csv()', "copy (select missing) to ''")
# A column of this size is saved through its buffers, which are read again only after a write.
MIN_COLUMN_BYTES = 64 << 10
# Each chunk becomes files of its own, so a frame with more chunks is copied instead.
MAX_CHUNKS = 5_000


@reduces('polars.dataframe.frame.DataFrame', 'polars.DataFrame')
def reduce_frame(pickler: Any, frame: Any) -> Any:
    polars = sys.modules['polars']
    is_large = frame.estimated_size() > MIN_COLUMN_BYTES * frame.width
    if (type(frame) is not polars.DataFrame or not is_large or polars.Object in frame.dtypes
            or sum(frame.n_chunks('all')) > MAX_CHUNKS):
        return reduce_by_copy(pickler, frame)
    columns = {column.name: column for column in frame.get_columns()}
    return with_attributes(frame, _df=Call(getattr, Call(polars.DataFrame, columns), '_df'))


@reduces('polars.series.series.Series', 'polars.Series')
def reduce_series(pickler: Any, series: Any) -> Any:
    """Saves each chunk as an Arrow IPC stream whose large pieces are the column's own memory."""
    polars = sys.modules['polars']
    if (type(series) is not polars.Series or series.estimated_size() < MIN_COLUMN_BYTES
            or series.dtype in (polars.Object, polars.Categorical, polars.Enum)
            or series.n_chunks() > MAX_CHUNKS or not hasattr(series, '__arrow_c_stream__')):
        return reduce_by_copy(pickler, series)
    try:
        chunks = list(chunks_of(series))
    except UnknownLayout:
        return reduce_by_copy(pickler, series)
    empty = series.clear().to_frame().write_ipc_stream(
        None, compat_level=polars.CompatLevel.newest())
    schema = schema_message(empty.getvalue())
    loaded = [loading_chunk(polars, stream_parts(schema, nodes)) for nodes in chunks]
    column = Call(functools.reduce, Call(getattr, polars.Series, 'append'), loaded)
    for flag, is_descending in (('SORTED_ASC', False), ('SORTED_DESC', True)):
        if series.flags.get(flag):
            column = Call(operator.methodcaller('set_sorted', descending=is_descending), column)
    return with_attributes(series, _s=Call(getattr, column, '_s'))


def loading_chunk(polars: Any, parts: list) -> Call:
    pieces = [pickle.PickleBuffer(part) if len(part) >= OUT_OF_BAND_BYTES else bytes(part)
              for part in parts if len(part) > 0]
    frame = Call(polars.read_ipc_stream, Call(bytes.join, b'', pieces))
    return Call(operator.methodcaller('to_series'), frame)


def reduce_by_copy(pickler: Any, value: Any) -> Any:
    require_memory(value.estimated_size())
    return reduce_whole(pickler, value)


@session('polars.set_random_seed()', 'polars', 'random generator')
def has_seed(polars: Any) -> bool:
    return 'polars' in CALLED


def answers_about_files(context: Any) -> list[str]:
    answers = []
    for statement in FILE_STATEMENTS:
        try:
            context.execute(statement)
            answers.append('')
        except sys.modules['polars'].exceptions.PolarsError as error:
            answers.append(str(error))
    return answers


@reduces('polars.sql.context.SQLContext', 'polars.SQLContext')
def reduce_context(pickler: Any, context: Any) -> tuple:
    """Registers the tables in a new native context. They stay lazy, so no query runs."""
    make = sys.modules['polars'].SQLContext
    lazy = copy.copy(context)
    lazy._eager_execution = False
    if vars(context).get('_catalogs') or answers_about_files(lazy) != answers_about_files(make()):
        return pickler.placeholder(
            'SQLContext with catalogs or restricted file access', 'it cannot be saved')
    tables = {name: lazy.execute('select * from "%s"' % name.replace('"', '""'))
              for name in lazy.tables()}
    return with_attributes(context, _ctxt=Call(getattr, Call(make, tables), '_ctxt'))
