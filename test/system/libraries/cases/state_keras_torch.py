# loaded: keras
# part: libraries-3.14
# env: KERAS_BACKEND=torch
# runs: nightly
import keras, numpy as np
keras.utils.set_random_seed(0)
x, y = np.ones((4, 2), 'f'), np.zeros((4, 1), 'f')

# case: training with a shared base
# classes: keras.Sequential
base = keras.Sequential([keras.Input((2,)), keras.layers.Dense(2), keras.layers.BatchNormalization()])
model = keras.Sequential([keras.Input((2,)), base, keras.layers.Dropout(0.2), keras.layers.Dense(1)])
model.compile('adam', 'mse', metrics=['mae'])
# %%
history = model.fit(x, y, verbose=0, shuffle=False)
print(model.predict(x, verbose=0))
# %%
print(model.fit(x, y, verbose=0, shuffle=False).history, base.get_weights(), model.layers[0] is base)
