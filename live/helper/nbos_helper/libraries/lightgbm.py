"""LightGBM: binned data sets, and boosters that are still in training."""

import functools
import logging
import operator
import sys
import tempfile
from pathlib import Path
from typing import Any

from ..pickling.calls import Call, with_attributes
from ..pickling.whole import reduce_whole
from ..support import reduces

# Rows times features. Each capture of a data set writes about one byte for each to a file.
MOST_VALUES = 50_000_000


@reduces('lightgbm.basic.Booster')
def reduce_booster(pickler: Any, booster: Any) -> Any:
    if 'train_set' in vars(booster):
        pickler.leave_behind('LightGBM booster in training: only its trees can be pickled')
    return reduce_whole(pickler, booster)


@reduces('lightgbm.basic.Dataset')
def reduce_dataset(pickler: Any, dataset: Any) -> Any:
    """Training frees the raw data, so the bins travel in LightGBM's binary format."""
    if vars(dataset).get('_handle') is None:
        return NotImplemented
    if dataset._predictor is not None or dataset.get_field('position') is not None:
        return pickler.placeholder('Dataset with init_model or positions', 'it cannot be saved')
    if dataset.num_data() * dataset.num_feature() > MOST_VALUES:
        return pickler.placeholder(
            f'Dataset of more than {MOST_VALUES:,} values', 'it cannot be saved')
    return with_attributes(dataset, _handle=loaded_handle(dataset))


def binary_of(dataset: Any) -> bytes:
    basic = sys.modules['lightgbm.basic']
    logger = basic._LOGGER, basic._INFO_METHOD_NAME, basic._WARNING_METHOD_NAME
    # LightGBM would report the file under the user's cell.
    basic.register_logger(logging.Logger('silent', logging.CRITICAL))
    try:
        with tempfile.TemporaryDirectory() as folder:
            dataset.save_binary(Path(folder, 'bins'))
            return Path(folder, 'bins').read_bytes()
    finally:
        basic.register_logger(*logger)


def loaded_handle(dataset: Any) -> Call:
    """Loading reads a temporary file into a new data set, and takes its native part."""
    cls = sys.modules['lightgbm'].Dataset
    folder = Call(tempfile.TemporaryDirectory)
    path = Call(Path, Call(getattr, folder, 'name'), 'bins')
    made = Call(functools.partial(cls, params=dataset.get_params()), path)
    steps = (
        Call(Path.write_bytes, path, binary_of(dataset)),
        Call(cls.construct, made),
        Call(tempfile.TemporaryDirectory.cleanup, folder),
        # The file does not hold the initial scores.
        Call(cls.set_field, made, 'init_score', dataset.get_field('init_score')),
        Call(dict.pop, Call(vars, made), '_handle'),
    )
    return Call(operator.getitem, steps, -1)
