# loaded: jax flax.nnx optax
# %%
import hashlib
import jax, jax.numpy as jnp, numpy as np, optax
from flax import linen, nnx
from flax.training import train_state
def bits(tree):
    leaves = b''.join(np.asarray(each).tobytes() for each in jax.tree.leaves(tree))
    return hashlib.sha256(leaves).hexdigest()[:20]
key = jax.random.key(0)
x = jax.random.normal(key, (8, 3))
y = x.sum(1, keepdims=True)
# %%
class Net(nnx.Module):
    def __init__(self, rngs):
        self.first = nnx.Linear(3, 4, rngs=rngs)
        self.drop = nnx.Dropout(0.2, rngs=rngs)
        self.last = nnx.Linear(4, 1, rngs=rngs)
    def __call__(self, x):
        return self.last(self.drop(nnx.relu(self.first(x))))
model = Net(nnx.Rngs(1))
optimizer = nnx.Optimizer(model, optax.adam(optax.linear_schedule(0.1, 0.01, 4)), wrt=nnx.Param)
@nnx.jit
def step(model, optimizer):
    loss, grads = nnx.value_and_grad(lambda model: ((model(x) - y) ** 2).mean())(model)
    optimizer.update(model, grads)
    return loss
print(step(model, optimizer))
# %%
print(step(model, optimizer), bits(nnx.state(model, nnx.Param)))
class Line(linen.Module):
    @linen.compact
    def __call__(self, x):
        return linen.Dense(1)(x)
state = train_state.TrainState.create(
    apply_fn=Line().apply, params=Line().init(key, x), tx=optax.sgd(0.1, momentum=0.9))
@jax.jit
def improve(state):
    grads = jax.grad(lambda params: ((state.apply_fn(params, x) - y) ** 2).mean())(state.params)
    return state.apply_gradients(grads=grads)
state = improve(state)
# %%
state = improve(state)
print(bits(state.params), state.step, improve.lower(state) is not None)
