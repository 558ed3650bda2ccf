# loaded: lightgbm
import numpy as np
x = np.random.default_rng(0).normal(size=(60, 3))
y = (x[:, 0] > 0).astype(int)

# case: LightGBM data sets after training
# classes: lightgbm.Dataset lightgbm.Booster
import lightgbm, pandas as pd
frame = pd.DataFrame(x, columns=list('abc')).assign(kind=pd.Categorical(list('uvw') * 20))
frame.iloc[::7, 1] = np.nan
options = {'verbose': -1, 'num_threads': 1, 'min_data_in_leaf': 3, 'max_bin': 15, 'metric': 'l2'}
train = lightgbm.Dataset(frame, x[:, 1], weight=1.0 + y, init_score=x[:, 2])
valid = lightgbm.Dataset(frame[:20], x[:20, 1], reference=train)
ranked = lightgbm.Dataset(x, y, group=[20, 40], params=options).construct()
linear = lightgbm.Dataset(x, y, params={**options, 'linear_tree': True}).construct()
# %%
first = lightgbm.train(options, train, 3, valid_sets=[valid])
part = train.subset(range(40)).construct()
# %%
_ = valid.set_label(y[:20])
# %%
for data in (train, part):
    booster = lightgbm.train(options, data, 3, valid_sets=[valid])
    print(booster.model_to_string(), booster.best_score, data.get_field('init_score'))
print(lightgbm.train({**options, 'objective': 'lambdarank'}, ranked, 3).predict(x))
print(lightgbm.train({**options, 'linear_tree': True}, linear, 3).predict(x))
print(lightgbm.cv(options, train, 2, nfold=2, stratified=False), valid.reference is train)

# case: LightGBM data set that continues a model
# libraries: lightgbm
# pins: Dataset with init_model
import lightgbm
options = {'verbose': -1, 'num_threads': 1}
train = lightgbm.Dataset(x, y, free_raw_data=False)
# %%
booster = lightgbm.train(options, train, 2, init_model=lightgbm.train(options, train, 2))
# %%
print(train.get_init_score()[:2])
