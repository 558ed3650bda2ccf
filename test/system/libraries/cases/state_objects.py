# case: generic models of pydantic
# classes: pydantic.BaseModel
# loaded: pydantic.main
from typing import Generic, TypeVar
from pydantic import BaseModel
T, U = TypeVar('T'), TypeVar('U')
class Page(BaseModel, Generic[T]):
    item: T
class Pair(BaseModel, Generic[T, U]):
    pages: list[Page[T]]
    other: U
# %%
page = Page[int](item=1)
pair = Pair[str, int | None](pages=[{'item': 'a'}], other=None)
# %%
print(isinstance(page, Page[int]), page == Page[int](item='1'), type(pair) is Pair[str, int | None])
print(type(pair.pages[0]) is Page[str], Pair[int, int](pages=[page], other=2))

# case: episode in MuJoCo
# classes: gymnasium.Env
# libraries: mujoco
# loaded: gymnasium.envs.mujoco
# runs: nightly
import gymnasium as gym, numpy as np
env = gym.make('Hopper-v5')
# %%
env.reset(seed=1)
print([env.step(np.ones(3, 'f'))[1] for _ in range(15)])
# %%
print(env.step(np.ones(3, 'f')), env.reset())

# case: a running episode of a Box2D environment
# classes: gymnasium.Env
# loaded: gymnasium.envs.box2d
# part: libraries-3.14
# runs: nightly
# pins: episode of LunarLander
import gymnasium as gym
env = gym.make('LunarLander-v3')
# %%
print(env.reset(seed=1), env.step(1))
# %%
print(env.step(2))

# case: LightGBM booster in training
# classes: lightgbm.Booster
# loaded: lightgbm
# runs: nightly
# pins: LightGBM booster in training
import lightgbm as lgb, numpy as np
x = np.random.default_rng(0).normal(size=(200, 4))
booster = lgb.train({'verbose': -1, 'num_threads': 1}, lgb.Dataset(x, x[:, 0]), 3, keep_training_booster=True)
# %%
booster.update()
booster.free_dataset();
# %%
print(booster.current_iteration(), booster.predict(x[:2]))

# case: seeds and compiled constants of Numba
# classes: numba.core.registry.CPUDispatcher
# loaded: numba
# runs: nightly
import numba, numpy as np
rate = 2
scale = numba.njit(lambda value: value * rate)
fixed = numba.njit('int64(int64)')(lambda value: np.abs(value) + rate)
seed, draw = numba.njit(lambda: np.random.seed(0)), numba.njit(lambda: np.random.normal())
seed()
print(scale(1), draw())
# %%
rate = 10
# %%
print(scale(1), scale(1.5), fixed(1), draw(), rate)
rate = 20
# %%
print(scale(1), scale(1.5), draw())

# case: data set whose cache file was removed
# classes: datasets.Dataset
# loaded: datasets
# runs: nightly
import datasets
datasets.Dataset.from_dict({'a': [1, 2]}).save_to_disk('rows')
raw = datasets.load_from_disk('rows')
doubled = raw.map(lambda row: {'b': row['a'] * 2})
# %%
print(raw.cleanup_cache_files())
# %%
print(list(doubled['b']))
# %%
print(list(doubled.select([1]).map(lambda row: {'c': row['b'] + 1})))

# case: result of `make_jaxpr` that a cell displayed, which IPython keeps in `Out`
# libraries: jax
# loaded: jax
# runs: nightly
import jax
jax.make_jaxpr(lambda value: value * 2)(1.0)
# %%
jax.make_jaxpr(jax.numpy.sin)(1.0)
# %%
print(jax.numpy.ones(2))
