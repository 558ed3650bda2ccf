# optree comes first, because it needs a newer libstdc++ than the one that TensorFlow loads.
# loaded: optree tensorflow keras
# part: libraries-3.14
# env: KERAS_BACKEND=tensorflow TF_ENABLE_ONEDNN_OPTS=0
# runs: nightly
import tensorflow as tf

# case: tensors and variables
# classes: tensorflow.Tensor tensorflow.Variable tensorflow.RaggedTensor tensorflow.SparseTensor
# classes: tensorflow.Module tensorflow.random.Generator tensorflow.TensorSpec
constant, variable = tf.constant([1.0, 2.0]), tf.Variable([3.0, 4.0])
ragged, sparse = tf.ragged.constant([[1], [2, 3]]), tf.sparse.from_dense([0, 5])
module, generator, spec = tf.Module(), tf.random.Generator.from_seed(0), tf.TensorSpec([2])
module.weight = variable
# %%
variable.assign_add(generator.normal([2]))
ragged *= 2
# %%
module.weight.assign_add(constant)
print(variable.numpy(), generator.normal([1]), ragged, tf.sparse.to_dense(sparse), spec, len(module.variables))

# case: global seed
# libraries: tensorflow
tf.random.set_seed(0)
# %%
print(tf.random.normal([2]))
# %%
print(tf.random.normal([2]))

# case: traced function
# pins: step:
# classes: tensorflow.types.experimental.PolymorphicFunction
weight = tf.Variable(3.0)
@tf.function
def step():
    with tf.GradientTape() as tape:
        loss = weight ** 2
    weight.assign_sub(0.1 * tape.gradient(loss, weight))
# %%
step()
# %%
step()
print(weight.numpy())

# case: input pipeline
# classes: tensorflow.data.Dataset
# pins: rows:
rows = tf.data.Dataset.range(6)
# %%
rows = rows.map(lambda value: value * 2).batch(2)
# %%
print(list(rows.as_numpy_iterator()))

# case: Keras model on TensorFlow
# classes: keras.Sequential keras.layers.Dense keras.optimizers.SGD
# libraries: tensorflow
import keras, numpy as np
keras.utils.set_random_seed(0)
dense, sgd, x = keras.layers.Dense(1), keras.optimizers.SGD(0.1, 0.9), np.eye(2, dtype='float32')
model = keras.Sequential([keras.Input((2,)), dense])
model.compile(sgd, 'mse')
# %%
print(model.train_on_batch(x, x[:, :1]))
# %%
print(model.train_on_batch(x, x[:, :1]), dense.get_weights(), sgd.iterations.numpy())
