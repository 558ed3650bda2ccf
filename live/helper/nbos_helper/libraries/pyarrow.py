"""Arrow: closed files, readers and writers."""

import os
import types
from typing import Any

from ..pickling.ended import ends_when, made_and_closed, reduce_ended

ends_when(lambda file: file.closed, 'pyarrow.lib.MemoryMappedFile')
ends_when(lambda writer: not writer.is_open, 'pyarrow.parquet.core.ParquetWriter')


@ends_when(lambda file: file.closed, 'pyarrow.lib.OSFile')
def reduce_closed_file(pickler: Any, file: Any) -> tuple:
    return made_and_closed(type(file), os.devnull)


@ends_when(lambda file: file.closed, 'pyarrow.parquet.core.ParquetFile')
def reduce_closed_parquet(pickler: Any, file: Any) -> tuple:
    """A closed file still tells its metadata and its schema."""
    reader = types.SimpleNamespace(
        closed=True, metadata=file.metadata, schema_arrow=file.schema_arrow,
        num_row_groups=file.num_row_groups)
    return reduce_ended(pickler, file, reader=reader, _close_source=False)
