# %%
from joblib import Memory, Parallel, delayed
from math import sqrt
memory = Memory('cache', verbose=0)
# %%
Parallel(n_jobs=2)(delayed(sqrt)(n) for n in [1, 4, 9])
# %%
@memory.cache
def slow(n):
    print('computed')
    return n + 1
slow(1)
# %%
slow(1)
# %%
import multiprocessing as mp
with mp.Pool(2) as pool:
    print(pool.map(abs, [-1, -2]))
# %%
import subprocess
subprocess.run(['echo', 'done'], capture_output=True, text=True).stdout
