# loaded: jax flax.linen flax.nnx flax.training.train_state optax
import jax, jax.numpy as jnp, optax

# case: Flax training state
# classes: jax.Array flax.linen.Dense flax.training.train_state.TrainState
# libraries: jaxlib
# classes: optax.GradientTransformation optax.ScaleByAdamState
from flax import linen
from flax.training.train_state import TrainState
key, layer, adam = jax.random.key(0), linen.Dense(1), optax.adam(0.1)
state = TrainState.create(apply_fn=layer.apply, params={'kernel': jnp.ones((2, 1)), 'bias': jnp.ones(1)}, tx=adam)
@jax.jit
def step(state):
    loss = lambda params: state.apply_fn({'params': params}, jnp.ones(2)).sum() ** 2
    return state.apply_gradients(grads=jax.grad(loss)(state.params))
# %%
state = step(state)
moments = state.opt_state[0]
# %%
print(step(state).params, moments.count, jax.random.key_data(key))

# case: NNX modules
# runs: nightly
# classes: flax.nnx.Linear flax.nnx.BatchNorm flax.nnx.Dropout flax.nnx.Rngs flax.nnx.Optimizer
from flax import nnx
rngs = nnx.Rngs(0)
linear, norm, drop = nnx.Linear(2, 2, rngs=rngs), nnx.BatchNorm(2, rngs=rngs), nnx.Dropout(0.5, rngs=rngs)
model = nnx.Sequential(linear, norm, drop)
optimizer = nnx.Optimizer(model, optax.sgd(0.1, 0.9), wrt=nnx.Param)
@nnx.jit
def step(model, optimizer, x):
    optimizer.update(model, nnx.grad(lambda model: (model(x) ** 2).sum())(model))
# %%
step(model, optimizer, jax.random.normal(rngs(), (3, 2)))
# %%
step(model, optimizer, jax.random.normal(rngs(), (3, 2)))
print(linear.kernel[...], norm.mean[...], optimizer.step[...])

# case: trees, sparse arrays and accumulated gradients
# runs: nightly
# classes: jax.tree_util.PyTreeDef jax.tree_util.Partial jax.experimental.sparse.BCOO
# classes: jax.ShapeDtypeStruct optax.MultiSteps flax.core.FrozenDict
import flax
from jax.experimental import sparse
params = flax.core.freeze({'w': jnp.ones(2)})
tree, add = jax.tree.structure(params), jax.tree_util.Partial(jnp.add, 1)
matrix, shape = sparse.BCOO.fromdense(jnp.eye(2)), jax.ShapeDtypeStruct((2,), 'float32')
steps = optax.MultiSteps(optax.sgd(0.1), 2)
state = steps.init(params)
# %%
_, state = steps.update(params, state)
matrix = matrix * 2
# %%
print(steps.update(params, state)[0], tree.unflatten([add(1)]), matrix.todense(), jax.eval_shape(add, shape))
