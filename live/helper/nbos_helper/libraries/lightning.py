"""Lightning: loggers and loops. Their own pickling is meant for the workers of a training."""

from typing import Any

from ..pickling.calls import with_attributes
from ..support import TRANSIENT, reduces

PACKAGES = ('lightning.pytorch', 'pytorch_lightning')
LOGGERS = [f'{package}.loggers.{name}' for package in PACKAGES
           for name in ('wandb.WandbLogger', 'comet.CometLogger', 'neptune.NeptuneLogger')]
TRANSIENT.update({
    f'{package}.callbacks.progress.rich_progress.RichProgressBar': ('progress', '_console')
    for package in PACKAGES})
# `predict` stops at the loader's length, before this iterator ends. Each pass makes a new one.
TRANSIENT.update({f'{package}.overrides.distributed._IndexBatchSamplerWrapper': ('_iterator',)
                  for package in PACKAGES})


@reduces(*LOGGERS)
def reduce_logger(pickler: Any, logger: object) -> tuple:
    """`WandbLogger.__getstate__` starts a run, and the others attach each copy to the run."""
    return with_attributes(logger)
