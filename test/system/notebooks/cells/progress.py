# %%
from tqdm import tqdm
from tqdm.auto import trange
tqdm.pandas()
# %%
total = 0
for n in tqdm(range(50), desc='adding'):
    total += n
total
# %%
import pandas as pd
pd.Series(range(5)).progress_apply(lambda n: n + 1).sum()
# %%
bar = tqdm(total=10, mininterval=0)
bar.update(4)
# %%
bar.update(6)
bar.n
# %%
bar.close()
# %%
from IPython.display import clear_output
for n in range(3):
    clear_output(wait=True)
    print('step', n)
