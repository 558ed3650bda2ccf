# loaded: gymnasium gymnasium.envs.classic_control gymnasium.envs.toy_text
import gymnasium as gym, numpy as np

# case: episode with wrappers
# classes: gymnasium.envs.classic_control.CartPoleEnv gymnasium.wrappers.NormalizeObservation
# classes: gymnasium.wrappers.TimeLimit gymnasium.spaces.Discrete gymnasium.spaces.Box
limited = gym.make('CartPole-v1', max_episode_steps=2)
env = gym.wrappers.NormalizeObservation(limited)
pole, actions, box = env.unwrapped, env.action_space, gym.spaces.Box(0, 1, (2,), seed=0)
print(actions.seed(0), env.reset(seed=0))
# %%
print(env.step(actions.sample()), box.sample())
# %%
print(env.step(actions.sample()), pole.state, box.sample(), env.reset())

# case: vector of environments
# runs: nightly
# classes: gymnasium.vector.SyncVectorEnv gymnasium.envs.toy_text.FrozenLakeEnv gymnasium.spaces.Dict
envs, lake = gym.make_vec('Pendulum-v1', 2, 'sync'), gym.make('FrozenLake-v1').unwrapped
space = gym.spaces.Dict(a=gym.spaces.Discrete(9), seed=0)
print(envs.reset(seed=0), lake.reset(seed=0))
# %%
print(envs.step(np.ones((2, 1))), lake.step(1), space.sample())
# %%
print(envs.step(np.ones((2, 1))), lake.step(1), space.sample())
