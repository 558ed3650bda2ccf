# loaded: lightgbm xgboost
# runs: nightly
import numpy as np
x = np.random.default_rng(0).normal(size=(60, 3))
y = (x[:, 0] > 0).astype(int)

# case: LightGBM estimators
# classes: lightgbm.LGBMClassifier lightgbm.LGBMRegressor
import lightgbm
a = lightgbm.LGBMClassifier(n_estimators=2, verbose=-1, n_jobs=1)
b = lightgbm.LGBMRegressor(n_estimators=2, verbose=-1, n_jobs=1)
# %%
_ = a.fit(x, y), b.fit(x, y)
# %%
print(a.predict_proba(x[:2]), a.feature_importances_, b.fit(x, y, init_model=b.booster_).predict(x[:2]))

# case: XGBoost estimators
# classes: xgboost.XGBClassifier xgboost.XGBRegressor xgboost.Booster
import xgboost
a, b = xgboost.XGBClassifier(n_estimators=2, n_jobs=1), xgboost.XGBRegressor(n_estimators=2, n_jobs=1)
# %%
_ = a.fit(x, y), b.fit(x, y)
booster = b.get_booster()
# %%
print(a.predict_proba(x[:2]), b.fit(x, y, xgb_model=booster).predict(x[:2]))

# case: XGBoost training matrix
# classes: xgboost.DMatrix
# pins: matrix:
import xgboost
matrix = xgboost.DMatrix(x, y, nthread=1)
# %%
matrix.set_weight(np.arange(60.0))
# %%
print(xgboost.train({'nthread': 1}, matrix, 2).predict(matrix)[:2])
