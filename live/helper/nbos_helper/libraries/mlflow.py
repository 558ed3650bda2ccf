"""MLflow: runs and automatic logging."""

import types
from typing import Any

from ..process.sessions import session
from ..support import Accessors, settings_of


@settings_of('mlflow.tracking.fluent')
def of_mlflow(fluent: types.ModuleType) -> Accessors:
    yield 'last run', fluent._last_active_run_id.get, fluent._last_active_run_id.set


@session('mlflow.start_run()', 'mlflow.tracking.fluent', 'active run')
def has_mlflow_run(fluent: Any) -> bool:
    """A run cannot be copied to standbys, because MLflow ends it when any of them exits."""
    return fluent.active_run() is not None


@session('mlflow.autolog()', 'mlflow.utils.autologging_utils', 'automatic logging')
def has_autologging(utilities: Any) -> bool:
    integrations = utilities.AUTOLOGGING_INTEGRATIONS.values()
    return any(options and not options.get('disable') for options in integrations)
