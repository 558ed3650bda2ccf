# %%
import random
import numpy as np
random.seed(1)
np.random.seed(1)
rng = np.random.default_rng(1)
# %%
random.random(), np.random.rand(), rng.random()
# %%
random.random(), np.random.rand(), rng.random()
# %%
own = random.Random(7)
random.shuffle(deck := list(range(8)))
deck, own.randint(0, 99)
# %%
own.randint(0, 99), rng.choice(deck, 3)
# %%
from scipy import stats
stats.norm.rvs(size=2), np.random.get_state()[0]
# %%
random.gauss(0, 1), random.gauss(0, 1), np.random.randn()
# %%
random.gauss(0, 1), np.random.randn()
