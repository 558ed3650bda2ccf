# loaded: jax flax.nnx optax
# %%
import dataclasses, jax, jax.numpy as jnp
def be_exact():
    jax.config.update('jax_enable_x64', True)
be_exact()
fine = jnp.array([1 + 1e-12])
big = jnp.array([2 ** 40])
# %%
assert (str(fine.dtype), int(big[0]), str(jnp.ones(1).dtype)) == ('float64', 2 ** 40, 'float64')
jax.config.update('jax_enable_x64', False)
# %%
assert (str(big.dtype), str(jnp.ones(1).dtype)) == ('int64', 'float32')
# %%
from flax import nnx
class Tiny(nnx.Module):
    def __init__(self):
        self.scale = nnx.Param(2.0)
def declare():
    @jax.tree_util.register_dataclass
    @dataclasses.dataclass
    class Batch:
        x: int
        name: str = dataclasses.field(metadata={'static': True})
    @jax.tree_util.register_pytree_node_class
    class Pair:
        def __init__(self, *both):
            self.both = both
        def tree_flatten(self):
            return self.both, None
        @classmethod
        def tree_unflatten(cls, _, both):
            return cls(*both)
    return Batch(1, 'a'), Pair(2, 3)
trees = declare()
# %%
assert list(nnx.state(Tiny())) == ['scale'] and jax.tree.leaves(Tiny()) == [2.0]
assert jax.tree.leaves(trees) == [1, 2, 3]
print(jax.tree.leaves_with_path(trees))
