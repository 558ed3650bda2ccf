# %%
import numpy as np
import pandas as pd
pd.options.display.max_rows = 6
# %%
rng = np.random.default_rng(3)
sales = pd.DataFrame({
    'day': pd.date_range('2024-01-01', periods=60),
    'shop': rng.choice(['north', 'south', 'west'], 60),
    'amount': rng.gamma(2, 50, 60).round(2),
})
sales
# %%
weekly = sales.set_index('day').groupby('shop').resample('W')['amount'].sum().unstack(0)
weekly.head()
# %%
best = sales.groupby('shop')['amount'].agg(['count', 'mean', 'max'])
best.style.format('{:.1f}').hide(axis='columns', subset=['count']).to_html(table_uuid='t')
# %%
%precision 3
sales['amount'].mean()
# %%
pd.set_option('display.float_format', '{:,.1f}'.format)
# %%
sales.describe()
# %%
sales.info()
