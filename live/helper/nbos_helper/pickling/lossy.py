"""Objects of libraries whose own pickle loads without an error, but has lost their state."""

import builtins
import os
import sys
from inspect import getmembers
from typing import Any

from ..wire import NAMED_FILES, library_object, make_dispatcher, make_mapped_table, set_dispatcher
from .calls import Call
from .training import with_attributes
from .whole import can_travel, pickles_itself, reduce_whole

# `datasets` removes a directory with this prefix when the process ends.
TEMPORARY_CACHE = os.sep + 'hf_datasets-'
GLOBAL_GENERATORS = (('random', '_inst'), ('numpy.random.mtrand', '_rand'))


def reduce_generator(pickler: Any, generator: Any) -> Any:
    """A global random generator, which SciPy's distributions hold, must not become a copy."""
    for module, name in GLOBAL_GENERATORS:
        if getattr(sys.modules.get(module), name, None) is generator:
            pickler.run.frozen.add(id(generator))
            return library_object, (module, name)
    return reduce_whole(pickler, generator) if pickles_itself(type(generator)) else NotImplemented


def reduce_vector_wrapper(pickler: Any, wrapper: object) -> tuple:
    """Wrappers of Stable Baselines list their class's members. Some drop their environment."""
    return with_attributes(wrapper, class_attributes=Call(dict, Call(getmembers, type(wrapper))))


def reduce_plotly_object(pickler: Any, obj: object) -> tuple:
    """Plotly's own pickle turns arrays into text, and detaches traces from their figure."""
    return with_attributes(obj)


def reduce_plotly_validator(pickler: Any, validator: Any) -> Any:
    """Figures share Plotly's cached validators, which must not join them into one unit."""
    cache = getattr(sys.modules.get('plotly.validator_cache'), 'ValidatorCache', None)
    key = validator.parent_name, validator.plotly_name
    if getattr(cache, '_cache', {}).get(key) is validator:
        pickler.run.frozen.add(id(validator))
        return cache.get_validator, key
    pickler.run.frozen.update(map(id, vars(validator).values()))
    return NotImplemented


def reduce_default_strategy(pickler: Any, strategy: object) -> tuple:
    """TensorFlow compares distribution strategies by identity."""
    pickler.run.frozen.add(id(strategy))
    return sys.modules[type(strategy).__module__]._get_default_strategy, ()


def reduce_gym_environment(pickler: Any, env: Any) -> Any:
    """Gymnasium's `EzPickle` keeps only the arguments of the constructor."""
    run = pickler.run
    if run.probed_owner is None and getattr(env, '_np_random', None) is not None:
        if can_travel(run, env, vars(env)):
            return with_attributes(env)
        pickler.leave_behind(f'episode of {type(env).__name__}: its simulator cannot be pickled')
    return reduce_whole(pickler, env)


def reduce_booster(pickler: Any, booster: Any) -> Any:
    if 'train_set' in vars(booster):
        pickler.leave_behind('LightGBM booster in training: only its trees can be pickled')
    return reduce_whole(pickler, booster)


def reduce_mapped_table(pickler: Any, table: Any) -> tuple:
    """A table of `datasets` travels as the name of its file, as long as that file will exist."""
    if TEMPORARY_CACHE in table.path or not os.path.exists(table.path):
        return type(table), (table.table, table.path, table.replays)
    NAMED_FILES.add(table.path)
    return make_mapped_table, (type(table), table.__getstate__())


def reduce_dispatcher(pickler: Any, dispatcher: Any) -> tuple:
    """Numba treats global variables as constants, so a function keeps their compiled values."""
    constants = dict(getattr(vars(dispatcher).get('compile'), 'constants', {}))
    for types, compiled in dispatcher.overloads.items():
        constants.setdefault(str(types), constants_of(compiled))
    options = dispatcher._reduce_states()
    state = (constants, options.pop('sigs'), options.pop('can_compile'))
    return make_dispatcher, (type(dispatcher), options), state, None, None, set_dispatcher


def constants_of(compiled: Any) -> dict:
    """The global variables in Numba's intermediate representation of a compiled function."""
    blocks = getattr(compiled.type_annotation, 'blocks', {})
    values = [getattr(each, 'value', None) for block in blocks.values() for each in block.body]
    return {each.name: each.value for each in values
            if type(each).__name__ == 'Global' and each.name in compiled.fndesc.lookup_globals()
            and each.value is not vars(builtins).get(each.name, builtins)}
