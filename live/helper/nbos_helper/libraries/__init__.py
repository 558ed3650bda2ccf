"""One file for each library that needs more than its own pickling. Each fills support.py."""

from . import (  # noqa: F401 Importing a file registers it.
    chromadb, dask, datasets, duckdb, fastai, filelock, gymnasium, h5py, httpx, jax, joblib, keras,
    lightgbm, lightning, loguru, lxml, matplotlib, mlflow, multiprocessing, numba, numpy, omegaconf,
    openai, pandas, pillow, plotly, polars, pyarrow, pyro, requests, rich, safetensors, sklearn,
    soundfile, sqlalchemy, stable_baselines3, standard, statsmodels, tensorboard, tensorflow,
    tiktoken, torch, tqdm, tyro, urllib3, wandb,
)
