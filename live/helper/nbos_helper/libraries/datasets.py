"""Hugging Face Datasets: tables that map a file, and streams."""

import os
from typing import Any

from ..file_identity import identity_of_mapped
from ..pickling.whole import reduce_whole
from ..support import reduces
from ..wire import NAMED_FILES, make_mapped_table

# `datasets` removes a directory with this prefix when the process ends.
TEMPORARY_CACHE = os.sep + 'hf_datasets-'


@reduces('datasets.table.MemoryMappedTable')
def reduce_mapped_table(pickler: Any, table: Any) -> tuple:
    """A table of `datasets` travels as the name of its file, as long as that file will exist."""
    identity = identity_of_mapped(table, table.path)
    if TEMPORARY_CACHE in table.path or identity is None:
        return type(table), (table.table, table.path, table.replays)
    pickler.findings.files[table.path] = identity
    NAMED_FILES.add(table.path)
    return make_mapped_table, (type(table), table.__getstate__())


@reduces('datasets.iterable_dataset.IterableDataset')
def reduce_stream(pickler: Any, stream: Any) -> Any:
    """Loading a stream writes its epoch to shared memory, which the sandbox does not allow."""
    pickler.findings.load_writes = True
    return reduce_whole(pickler, stream)
