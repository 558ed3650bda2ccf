"""Polars: the seed, which cannot be read back."""

from typing import Any

from ..process.sessions import CALLED, WATCHED, session

WATCHED['polars._plr'] = WATCHED['polars.polars'] = ('set_random_seed',)


@session('polars.set_random_seed()', 'polars', 'random generator')
def has_seed(polars: Any) -> bool:
    return 'polars' in CALLED
