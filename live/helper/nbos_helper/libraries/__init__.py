"""One file for each library that needs more than its own pickling. Each fills support.py."""

from . import (  # noqa: F401 Importing a file registers it.
    dask, datasets, duckdb, gymnasium, jax, keras, lightgbm, lxml, matplotlib, mlflow,
    multiprocessing, numba, numpy, pandas, plotly, polars, sklearn, stable_baselines3, tensorboard,
    tensorflow, torch, tqdm,
)
