# loaded: pandas
import numpy as np, pandas as pd

# case: frames and indexes
# classes: pandas.DataFrame pandas.Series pandas.MultiIndex pandas.DatetimeIndex pandas.Categorical
# classes: pandas.Timestamp
days = pd.date_range('2024-01-01', periods=4, tz='UTC')
kinds = pd.Categorical(['a', 'b', 'a', 'b'], ordered=True)
frame = pd.DataFrame({'kind': kinds, 'x': [1.5, None, 3, 4], 'text': list('wxyz')}, index=days)
pairs = pd.MultiIndex.from_product([['a', 'b'], [1, 2]])
series, start = pd.Series([1, None, 3, 4], pairs, 'Int64'), days[1]
# %%
frame.loc[start, 'x'] = 2
frame.attrs['source'] = 'test'
series['a', 2] = 7
pd.set_option('display.precision', 1)
# %%
frame['y'] = frame.x / 3
print(frame, frame.dtypes, frame.attrs, frame.index.freq, series.unstack(), kinds.max())

# case: groups and windows
# classes: pandas.api.typing.DataFrameGroupBy pandas.api.typing.Rolling pandas.api.typing.Resampler
frame = pd.DataFrame({'k': [0, 1] * 3, 'x': np.arange(6.0)}, pd.date_range('2024', periods=6))
groups, window, resampled = frame.groupby('k'), frame.x.rolling(2), frame.resample('2D')
# %%
print(groups.x.sum())
frame['z'] = frame.x * 2
# %%
print(groups.mean(), window.mean(), resampled.sum())

# case: periods, intervals and sparse arrays
# runs: nightly
# classes: pandas.PeriodIndex pandas.IntervalIndex pandas.arrays.SparseArray pandas.Timedelta
# classes: pandas.DateOffset
months, bins = pd.period_range('2024-01', periods=3, freq='M'), pd.interval_range(0, 3)
sparse = pd.arrays.SparseArray([0, 0, 2.0], fill_value=0)
delay, offset = pd.Timedelta('90min'), pd.DateOffset(months=1)
# %%
months.name, bins.name = 'month', 'bin'
sparse, delay = sparse * 2, delay * 2
# %%
print(months + 1, bins.get_loc(1.5), bins.name, sparse, pd.Timestamp('2024') + offset + delay)

# case: styled table
# runs: nightly
# classes: pandas.io.formats.style.Styler
styled = pd.DataFrame({'x': [1.234, 5.678]}).style.set_uuid('t')
# %%
styled = styled.format('{:.1f}').highlight_max()
# %%
print(styled.to_html())

# case: CSV file read in chunks
# pins: reader:
# runs: nightly
# classes: pandas.io.parsers.TextFileReader
pd.DataFrame({'x': range(6)}).to_csv('rows.csv', index=False)
reader = pd.read_csv('rows.csv', chunksize=2)
# %%
print(next(reader))
# %%
print(next(reader))

# case: large columns of strings, and slices of them
# libraries: pandas pyarrow
frame = pd.DataFrame({'text': [None if n % 7 == 0 else f'row {n} ' * 9 for n in range(9000)]})
frame['number'] = pd.array(range(9000), 'int64[pyarrow]')
first, rest = frame.head(), frame[4003:]
joined = pd.concat([frame, rest])
# %%
frame.loc[4004, 'text'] = 'changed'
# %%
for each in (frame, first, rest, joined):
    print(each.dtypes.tolist(), pd.util.hash_pandas_object(each).sum(), each.text.isna().sum())
