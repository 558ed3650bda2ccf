"""LightGBM: boosters that are still in training."""

from typing import Any

from ..pickling.whole import reduce_whole
from ..support import reduces


@reduces('lightgbm.basic.Booster')
def reduce_booster(pickler: Any, booster: Any) -> Any:
    if 'train_set' in vars(booster):
        pickler.leave_behind('LightGBM booster in training: only its trees can be pickled')
    return reduce_whole(pickler, booster)
