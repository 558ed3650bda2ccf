# loaded: catboost
# part: libraries-3.14
# runs: nightly
import numpy as np
x = np.random.default_rng(0).normal(size=(60, 3))
y = (x[:, 0] > 0).astype(int)

# case: CatBoost estimators
# classes: catboost.CatBoostClassifier catboost.CatBoostRegressor
import catboost
a = catboost.CatBoostClassifier(iterations=2, verbose=0, thread_count=1)
b = catboost.CatBoostRegressor(iterations=2, verbose=0, thread_count=1)
# %%
_ = a.fit(x, y), b.fit(x, y)
# %%
print(a.predict_proba(x[:2]), b.predict(x[:2]), a.feature_importances_, b.get_evals_result())
