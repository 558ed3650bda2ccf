# loaded: keras
# part: libraries-3.14
# env: KERAS_BACKEND=jax
import keras, numpy as np
keras.utils.set_random_seed(0)
x, y = np.ones((4, 2), 'f'), np.zeros((4, 1), 'f')

# case: shared and custom layers
# classes: keras.Sequential keras.Layer keras.optimizers.SGD
class Scale(keras.layers.Layer):
    def build(self, shape):
        self.factor = self.add_weight(shape=(), initializer='ones')
    def call(self, values):
        return values * self.factor
scale, sgd = Scale(), keras.optimizers.SGD(0.1, momentum=0.9)
base = keras.Sequential([keras.Input((2,)), keras.layers.Dense(2)])
model = keras.Sequential([keras.Input((2,)), base, scale, keras.layers.Dense(1)])
# %%
base.trainable = False
model.compile(sgd, 'mse')
print(len(model.trainable_weights), model.train_on_batch(x, y))
# %%
print(model.train_on_batch(x, y), scale.factor.numpy(), sgd.iterations.numpy())
print(model.layers[0] is base, [layer.name for layer in model.layers], keras.layers.Dense(1).name)

# case: functional model and its feature extractor
# runs: nightly
# classes: keras.Model keras.KerasTensor keras.callbacks.EarlyStopping
inputs = keras.Input((2,))
shared = keras.layers.Dense(2, activation='relu', kernel_regularizer='l2')
hidden = keras.layers.Dropout(0.5)(shared(shared(inputs)))
# %%
model = keras.Model(inputs, keras.layers.Dense(1)(hidden))
model.compile('adam', lambda true, guess: (true - guess) ** 2, metrics=['mae'])
stopping = keras.callbacks.EarlyStopping('loss', restore_best_weights=True)
# %%
history = model.fit(x, y, epochs=2, verbose=0, callbacks=[stopping])
features = keras.Model(model.input, hidden)
# %%
print(model.fit(x, y, verbose=0).history, history.history, features.predict(x, verbose=0))
model.save('model.keras')
# %%
print(model.evaluate(x, y, verbose=0), features(x), keras.saving.load_model('model.keras', compile=False)(x))

# case: subclass of Model and global settings
# runs: nightly
# classes: keras.Model
keras.mixed_precision.set_global_policy('mixed_bfloat16')
@keras.saving.register_keras_serializable('mine')
class Net(keras.Model):
    def __init__(self, **options):
        super().__init__(**options)
        self.blocks, self.heads = [keras.layers.Dense(2)], {'a': keras.layers.Dense(1)}
    def call(self, values):
        for block in self.blocks:
            values = block(values)
        return self.heads['a'](values)
net = Net()
# %%
net.blocks.append(keras.layers.Dense(3))
print(keras.random.normal((2,)))
# %%
print(net(x), len(net.weights), net.blocks[1].dtype_policy.name, keras.random.normal((2,)))
# %%
print(net(x), keras.saving.get_registered_object('mine>Net') is Net, keras.random.normal((2,)))
