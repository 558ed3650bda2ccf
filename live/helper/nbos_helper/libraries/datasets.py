"""Hugging Face Datasets: tables that map a file."""

import os
from typing import Any

from ..support import reduces
from ..wire import NAMED_FILES, make_mapped_table

# `datasets` removes a directory with this prefix when the process ends.
TEMPORARY_CACHE = os.sep + 'hf_datasets-'


@reduces('datasets.table.MemoryMappedTable')
def reduce_mapped_table(pickler: Any, table: Any) -> tuple:
    """A table of `datasets` travels as the name of its file, as long as that file will exist."""
    if TEMPORARY_CACHE in table.path or not os.path.exists(table.path):
        return type(table), (table.table, table.path, table.replays)
    NAMED_FILES.add(table.path)
    return make_mapped_table, (type(table), table.__getstate__())
