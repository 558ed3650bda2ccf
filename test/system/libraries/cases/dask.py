# loaded: dask.array dask.dataframe dask.bag
# runs: nightly
import dask, dask.array, dask.bag, dask.dataframe, pandas as pd

# case: lazy collections
# classes: dask.array.Array dask.dataframe.DataFrame dask.bag.Bag dask.delayed.Delayed
from dask.delayed import Delayed
array = dask.array.random.default_rng(0).random((4, 4), chunks=2)
frame = dask.dataframe.from_pandas(pd.DataFrame({'x': range(6)}), npartitions=2)
bag, later = dask.bag.from_sequence(range(4), npartitions=2), dask.delayed(sum)([1, 2])
# %%
array[0, 0] = 5
frame['y'] = frame.x * 2
bag, later = bag.map(lambda value: value + 1), later * 2
# %%
print([each.compute(scheduler='sync') for each in (array.sum(), frame.y.sum(), bag, later)])
