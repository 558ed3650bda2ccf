"""The part of wire/ that makes functions with a cache; its rules hold here too."""

import functools

from ..internals import fill_lru_cache
from ..problems import note_loss

CACHED_FUNCTION = type(functools.cache(id))
CACHE_INFO = type(functools.cache(id).cache_info())


def make_remembering(function, most, is_typed):
    return CACHED_FUNCTION(function, most, is_typed, CACHE_INFO)


def set_remembered(wrapper, state):
    """`state`: attributes, calls with their results, and how often the cache was asked.

    The function's name follows if some results were not saved.
    """
    attributes, calls, hits, misses, *incomplete = state
    for name in incomplete:
        note_loss('cache', name)
    vars(wrapper).update(attributes)
    fill_lru_cache(wrapper, calls, hits, misses)
