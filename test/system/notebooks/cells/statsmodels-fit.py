# %%
import numpy as np
import pandas as pd
import statsmodels.api as sm
import statsmodels.formula.api as smf
np.random.seed(5)
# %%
data = pd.DataFrame({'x': np.random.rand(80), 'group': np.random.choice(list('ab'), 80)})
data['y'] = 2 * data.x + (data.group == 'b') + np.random.randn(80) / 5
# %%
fit = smf.ols('y ~ x + group', data).fit()
fit.params.round(3)
# %%
fit.summary().tables[1]
# %%
fit.predict(pd.DataFrame({'x': [0, 1], 'group': ['a', 'b']})).round(3)
# %%
sm.stats.anova_lm(fit).round(3)
# %%
fit.get_robustcov_results().bse.round(4)
