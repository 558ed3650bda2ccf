# case: an active MLflow run
# libraries: mlflow
# runs: nightly
# env: MLFLOW_ALLOW_FILE_STORE=true
# loaded: mlflow
# pins: active run
import mlflow, os
mlflow.set_tracking_uri('file:' + os.path.abspath('runs'))
experiment = mlflow.set_experiment('e').experiment_id
# %%
run = mlflow.start_run()
# %%
mlflow.log_param('rate', 0.1)
mlflow.end_run()
# %%
print(mlflow.last_active_run().data.params, mlflow.last_active_run().info.experiment_id == experiment)
print(len(mlflow.MlflowClient().search_runs([experiment])))

# case: table in the default connection of DuckDB
# libraries: duckdb
# pins: duckdb.default_connection()
import duckdb
duckdb.sql('create table prices as select 42 as price')
# %%
print(duckdb.execute('select * from range(3)').fetchone())
# %%
print(duckdb.fetchall(), duckdb.sql('select price from prices').fetchall())

# case: query result that a cell displayed, which IPython keeps in `Out`
# libraries: duckdb
import duckdb
duckdb.sql('select 42 as price')
# %%
duckdb.sql('select 43 as price')
# %%
print(duckdb.sql('select 44').fetchall())

# case: process group of PyTorch
# libraries: torch
# loaded: torch
# runs: nightly
# pins: process group
import torch.distributed as dist
dist.init_process_group('gloo', store=dist.HashStore(), rank=0, world_size=1)
# %%
print(dist.get_world_size())
dist.destroy_process_group()
# %%
print(dist.is_initialized())

# case: configuration of Dask
# libraries: dask
import dask
def configure():
    dask.config.set({'array.chunk-size': '1KiB', 'scheduler': 'sync', 'mine.depth': 2})
configure()
# %%
print(dask.config.get('array.chunk-size'), dask.config.get('mine'))
dask.config.set({'array.chunk-size': '128MiB'});
# %%
print(dask.config.get('array.chunk-size'), dask.config.get('scheduler'))

# case: an earlier call of `polars.set_random_seed`
# libraries: polars
# runs: nightly
# pins: polars.set_random_seed()
import polars as pl
pl.set_random_seed(0)
# %%
print(pl.Series(range(9)).shuffle().to_list())
# %%
print(pl.Series(range(9)).shuffle().to_list())
