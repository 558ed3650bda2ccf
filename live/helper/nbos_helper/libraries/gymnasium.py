"""Gymnasium and Gym: environments in the middle of an episode."""

from typing import Any

from ..pickling.calls import with_attributes
from ..pickling.whole import can_travel, reduce_whole
from ..support import reduces


@reduces('gymnasium.utils.ezpickle.EzPickle', 'gym.utils.ezpickle.EzPickle')
def reduce_gym_environment(pickler: Any, env: Any) -> Any:
    """Gymnasium's `EzPickle` keeps only the arguments of the constructor."""
    run = pickler.run
    if run.probed_owner is None and getattr(env, '_np_random', None) is not None:
        if can_travel(run, env, vars(env)):
            return with_attributes(env)
        pickler.leave_behind(f'episode of {type(env).__name__}: its simulator cannot be pickled')
    return reduce_whole(pickler, env)
