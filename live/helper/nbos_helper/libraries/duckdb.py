"""DuckDB: connections."""

import operator
from typing import Any

from ..pickling.calls import Call
from ..pickling.ended import ends_when, made_and_closed, raises
from ..process.sessions import CALLED, WATCHED, session
from ..wire import library_table

DUCKDB_CONTENT = """
    select 1 from duckdb_tables() union all select 1 from duckdb_views() where not internal
    union all select 1 from duckdb_sequences()
    union all select 1 from duckdb_databases() where path is not null limit 1"""
WATCHED['duckdb'] = ('register', 'create_function')


@session('duckdb.default_connection()', 'duckdb', 'database')
def has_duckdb_content(duckdb: Any) -> bool:
    """Asks through a cursor: a query on the connection itself would discard an unread result."""
    if 'duckdb' in CALLED:
        return True
    connection = duckdb.default_connection
    with (connection() if callable(connection) else connection).cursor() as cursor:
        return bool(cursor.execute(DUCKDB_CONTENT).fetchall())


@ends_when(raises(lambda connection: connection.cursor().close(), 'ConnectionException'),
           '_duckdb.DuckDBPyConnection', 'duckdb.duckdb.DuckDBPyConnection')
def reduce_closed_connection(pickler: Any, connection: Any) -> tuple:
    return made_and_closed(operator.methodcaller('connect'), Call(library_table, 'duckdb'))
