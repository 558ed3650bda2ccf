# loaded: keras
# part: libraries-3.14
# env: KERAS_BACKEND=jax
# runs: nightly
import keras, numpy as np
from keras import layers
keras.utils.set_random_seed(0)
x = np.random.default_rng(0).normal(size=(4, 4, 2)).astype('float32')

# case: layers in training
# classes: keras.Model keras.layers.Conv1D keras.layers.BatchNormalization keras.layers.Dropout
# classes: keras.layers.LSTM keras.optimizers.Adam keras.callbacks.History
conv, norm, drop, lstm = layers.Conv1D(2, 2), layers.BatchNormalization(), layers.Dropout(0.5), layers.LSTM(1)
inputs = keras.Input((4, 2))
model, adam = keras.Model(inputs, lstm(drop(norm(conv(inputs))))), keras.optimizers.Adam(0.1)
model.compile(adam, 'mse')
# %%
history = model.fit(x, x[:, 0, :1], verbose=0)
# %%
print(model.fit(x, x[:, 0, :1], verbose=0).history, history.history, conv.get_weights(), adam.iterations.numpy())

# case: metrics, schedules and preprocessing
# classes: keras.metrics.Mean keras.metrics.AUC keras.layers.Normalization keras.Variable
# classes: keras.random.SeedGenerator keras.optimizers.schedules.CosineDecay
mean, auc, norm = keras.metrics.Mean(), keras.metrics.AUC(), layers.Normalization()
variable, seeds = keras.Variable([1.0]), keras.random.SeedGenerator(1)
decay = keras.optimizers.schedules.CosineDecay(0.1, 10)
# %%
mean.update_state([1, 2]), auc.update_state([0, 1], [0.2, 0.7]), norm.adapt(x)
variable.assign_add(keras.random.normal((1,), seed=seeds))
# %%
mean.update_state([6]), auc.update_state([0], [0.9])
print(mean.result(), auc.result(), norm(x)[0], variable.numpy(), keras.random.normal((1,), seed=seeds), decay(3))
