"""Weights & Biases: an active run pins the kernel. The service, which outlives runs, does not."""

import sys
from typing import Any

from ..pickling.calls import with_attributes
from ..pickling.ended import ends_when, reduce_ended
from ..process.sessions import session
from ..support import (
    COMPARED, PROCESS_VARIABLES, SERVICE_PROCESSES, SERVICE_THREADS, UNWATCHED_MODULES, reduces,
)

RUN = 'wandb.sdk.wandb_run.Run'
# The attributes that connect a run to the service and to this process.
CONNECTIONS = ('_attach_id', '_backend', '_interface', '_wl', '_hooks', '_printer', '_out_redir',
               '_err_redir', '_run_messages', '_run_status_checker', '_cached_public_api')
SERVICE_THREADS.update(('wandb.sdk', 'wandb.analytics', 'sentry_sdk'))
SERVICE_PROCESSES.add(b'/wandb/bin/')
PROCESS_VARIABLES.add('WANDB_SERVICE')
# `wandb.config` and the import hooks belong to the active run.
UNWATCHED_MODULES.update(('wandb', 'wandb.sdk.lib.import_hooks'))
COMPARED[RUN] = ('_config',)


@session('wandb.init()', 'wandb.sdk.wandb_setup', 'active run')
def has_active_run(setup: Any) -> bool:
    runs = getattr(getattr(setup, '_singleton', None), '_active_runs', ())
    return bool(runs) or getattr(sys.modules['wandb'], 'run', None) is not None


@reduces(RUN)
def reduce_run(pickler: Any, run: Any) -> tuple:
    """A run's own pickle holds only an id, by which a copy would attach to the original."""
    if not run._is_finished:
        return pickler.placeholder('active run', 'it cannot be saved')
    settings = run._settings.model_copy(update={'api_key': None})
    return reduce_ended(
        pickler, run, **dict.fromkeys(CONNECTIONS), _teardown_hooks=[], _settings=settings)


@reduces('wandb.sdk.wandb_config.Config')
def reduce_config(pickler: Any, config: Any) -> tuple:
    """The callbacks lead to the run, and the settings hold the user's API key."""
    return with_attributes(config, _settings=None, _callback=None, _artifact_callback=None)


@ends_when(lambda artifact: artifact._final and artifact.is_draft(),
           'wandb.sdk.artifacts.artifact.Artifact')
def reduce_logged_artifact(pickler: Any, artifact: Any) -> tuple:
    """Each logged table holds an artifact, whose files the service has taken over."""
    return with_attributes(artifact, _tmp_dir=None, _save_handle=None, _service_api=None)
