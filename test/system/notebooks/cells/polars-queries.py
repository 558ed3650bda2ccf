# %%
import polars as pl
pl.Config.set_tbl_rows(5)
# %%
trips = pl.DataFrame({'city': ['Rome', 'Oslo', 'Rome', 'Lima', 'Oslo', 'Lima', 'Rome'],
                      'km': [3.5, 12.0, 7.25, 1.0, 4.0, 9.5, 2.0]})
trips
# %%
lazy = trips.lazy().filter(pl.col('km') > 1.5).group_by('city').agg(pl.col('km').sum())
lazy.sort('city').collect()
# %%
long = pl.col('km') > 5
trips.filter(long)
# %%
with pl.Config(tbl_hide_dataframe_shape=True):
    print(trips.select(pl.all().first()))
# %%
trips.group_by('city', maintain_order=True).len()
