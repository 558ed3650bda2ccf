"""What functions with `functools.lru_cache` remember: results, in their order, and their counts.

The results lie in C, where only a call of the function puts them. So standbys make the same calls,
with something in the place of the function that gives the results back.
"""

import gc

from ..class_making import BY_NAME_ONLY
from ..naming import is_importable, is_plain, is_users_module, type_name
from ..wire import make_remembering, set_remembered

UNSAVED_RESULTS = 'cached results that cannot be saved'
# More results than this are made again.
MOST_RESULTS = 10_000
# Packages whose objects are data. Results of others, connections for one, are made again.
DATA_PACKAGES = frozenset(
    'builtins collections datetime decimal fractions numpy pandas pathlib polars torch uuid'
    .split())


def reduce_lru_cache(pickler, wrapper):
    if is_importable(wrapper):
        return NotImplemented
    options = wrapper.cache_parameters() if hasattr(wrapper, 'cache_parameters') else {}
    info = wrapper.cache_info()
    is_typed = options.get('typed', False)
    calls = []
    if info.currsize <= MOST_RESULTS:
        calls = [(*call_of(key, is_typed), result) for key, result in results_of(wrapper)
                 if is_data(result)]
    made = (wrapper.__wrapped__, info.maxsize, is_typed)
    state = (dict(vars(wrapper)), calls, info.hits, info.misses)
    if len(calls) < info.currsize and is_users_module(vars(wrapper).get('__module__')):
        state += (vars(wrapper).get('__qualname__', 'a cached function'),)
        pickler.findings.remarks.append(UNSAVED_RESULTS)
    return make_remembering, made, state, None, None, set_remembered


def is_data(value):
    package = type_name(type(value), '__module__')
    return package in BY_NAME_ONLY or package.partition('.')[0] in DATA_PACKAGES or is_plain(value)


def results_of(wrapper):
    """(key, result), the one that was used last at the end."""
    found = gc.get_referents(wrapper)
    # A bounded cache lists its results first, and they may be dictionaries too.
    cache = [each for each in found if type(each) is dict and each is not vars(wrapper)][-1]
    if wrapper.cache_info().maxsize is None:
        return list(cache.items())
    links = {type(each) for each in cache.values()}
    before = found[:next(at for at, each in enumerate(found) if each is cache)]
    listed = [each for each in before if each is not type(wrapper)
              and not (isinstance(each, type) and each in links)]
    return list(zip(listed[::2], listed[1::2]))


def call_of(key, is_typed):
    """The arguments, by place and by name, that functools made a key of."""
    if type(key) is not tuple:
        return (key,), {}
    # Between those by place and those by name stands an object of functools' own.
    mark = next((at for at, each in enumerate(key) if type(each) is object), None)
    if mark is None:
        return key[:len(key) // 2] if is_typed else key, {}
    rest = key[mark + 1:]
    named = 2 * ((len(rest) - mark) // 3) if is_typed else len(rest)
    return key[:mark], dict(zip(rest[:named:2], rest[1:named:2]))
