"""The part of wire/ that makes functions with a cache; its rules hold here too."""

import ctypes
import functools


def make_remembering(function, most, is_typed):
    return functools._lru_cache_wrapper(function, most, is_typed, functools._CacheInfo)


def set_remembered(wrapper, state):
    """`state`: attributes, calls with their results, and how often the cache was asked."""
    attributes, calls, hits, misses = state
    vars(wrapper).update(attributes)
    # CPython has these one after the other: hits, the function, the limit, misses.
    words = (ctypes.c_ssize_t * (type(wrapper).__basicsize__ // 8)).from_address(id(wrapper))
    function = id(wrapper.__wrapped__)
    places = [at for at, word in enumerate(words) if word == function]
    limit = wrapper.cache_info().maxsize
    if len(places) != 1 or words[places[0] + 1] != (-1 if limit is None else limit):
        return
    at, results = places[0], []

    def give(*args, **named):
        return results.pop()

    words[at] = id(give)
    try:
        for args, named, result in calls:
            results.append(result)
            wrapper(*args, **named)
    finally:
        words[at] = function
    words[at - 1], words[at + 2] = hits, misses
