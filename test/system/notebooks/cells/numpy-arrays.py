# %%
import numpy as np
np.set_printoptions(precision=3, suppress=True)
grid = np.arange(12.0).reshape(3, 4)
row = grid[1]
# %%
row *= 10
grid
# %%
np.array([1 / 3, 1e-9])
# %%
old = np.seterr(divide='ignore')
np.ones(2) / 0
# %%
np.ones(2) / 0
# %%
masked = np.ma.masked_greater(grid, 40)
masked.mean(), masked.mask.sum()
# %%
people = np.array([('Ann', 31), ('Bob', 27)], dtype=[('name', 'U10'), ('age', 'i4')])
np.sort(people, order='age')['name']
# %%
smooth = np.vectorize(lambda n: n / 2)
smooth(grid)[0], np.shares_memory(row, grid)
# %%
np.ones(2, int) / np.zeros(2)
