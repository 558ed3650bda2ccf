"""State that libraries keep for the whole process, and that cannot move. It pins the kernel."""

import functools
from collections.abc import Callable
from typing import Any

from ..library_tables import LIBRARIES
from ..naming import loaded
from ..pickling.refused import StaysBehind
from .attached import PLACES

# Functions that change native state which cannot be read back, by module.
WATCHED = {'polars._plr': ('set_random_seed',), 'polars.polars': ('set_random_seed',),
           'duckdb': ('register', 'create_function')}
# The packages of those functions that have been called.
CALLED: set = set()
DUCKDB_CONTENT = """
    select 1 from duckdb_tables() union all select 1 from duckdb_views() where not internal
    union all select 1 from duckdb_sequences()
    union all select 1 from duckdb_databases() where path is not null limit 1"""


class Session:
    """A place that holds a `StaysBehind` while `is_open(module)` is true."""

    def __init__(self, module: str, what: str, is_open: Callable[[Any], object]) -> None:
        self.module, self.is_open = module, is_open
        self.state = {'': StaysBehind(what, 'it cannot be saved')}

    def take(self) -> dict:
        module = loaded(self.module)
        return self.state if module is not None and self.is_open(module) else {}

    def give(self, value: dict) -> None:
        """Nothing of it arrives."""


def has_mlflow_run(fluent: Any) -> bool:
    """A run cannot be copied to standbys, because MLflow ends it when any of them exits."""
    return fluent.active_run() is not None


def has_autologging(utilities: Any) -> bool:
    integrations = utilities.AUTOLOGGING_INTEGRATIONS.values()
    return any(options and not options.get('disable') for options in integrations)


def has_duckdb_content(duckdb: Any) -> bool:
    """Asks through a cursor: a query on the connection itself would discard an unread result."""
    if 'duckdb' in CALLED:
        return True
    connection = duckdb.default_connection
    with (connection() if callable(connection) else connection).cursor() as cursor:
        return bool(cursor.execute(DUCKDB_CONTENT).fetchall())


def watch_calls() -> None:
    for name in [name for name in WATCHED if loaded(name) is not None]:
        functions = vars(loaded(name))
        for key in functions.keys() & WATCHED.pop(name):
            functions[key] = noting_calls(name, key, functions[key])


def noting_calls(module: str, name: str, function: Callable) -> Callable:
    @functools.wraps(function)
    def noting(*arguments: Any, **options: Any) -> Any:
        CALLED.add(module.partition('.')[0])
        return function(*arguments, **options)

    # A variable that holds the wrapper is then pickled by this name.
    noting.__module__, noting.__qualname__ = module, name
    return noting


PLACES.update({
    'mlflow.start_run()': Session('mlflow.tracking.fluent', 'active run', has_mlflow_run),
    'mlflow.autolog()': Session(
        'mlflow.utils.autologging_utils', 'automatic logging', has_autologging),
    'duckdb.default_connection()': Session('duckdb', 'database', has_duckdb_content),
    'torch.distributed.init_process_group()': Session(
        'torch.distributed', 'process group', lambda module: module.is_initialized()),
    'polars.set_random_seed()': Session('polars', 'random generator', lambda _: 'polars' in CALLED),
})
LIBRARIES.after_import.append(watch_calls)
