"""SQLAlchemy: an idle engine is created again with the same arguments, and connects when used."""

import functools
import sys
import weakref
from typing import Any

from ..pickling.ended import ends_when, reduce_unusable
from ..process.sessions import LISTENERS, WATCHED
from ..support import COMPARED, reduces, registers

ENGINE = 'sqlalchemy.engine.base.Engine'
# engine → (the options of `create_engine`, its `set_up` just after that call)
CREATED: weakref.WeakKeyDictionary = weakref.WeakKeyDictionary()
WATCHED['sqlalchemy'] = WATCHED['sqlalchemy.engine'] = ('create_engine',)
COMPARED[ENGINE] = ('url', 'echo')
ends_when(lambda connection: connection.closed,
          'sqlalchemy.engine.base.Connection')(reduce_unusable)
ends_when(lambda result: result._soft_closed,
          'sqlalchemy.engine.cursor.CursorResult')(reduce_unusable)


@registers(LISTENERS, 'sqlalchemy')
def remember(engine: Any, options: dict) -> None:
    CREATED[engine] = options, set_up(engine)


def set_up(engine: Any) -> tuple:
    """What users can change after `create_engine`: execution options and event listeners."""
    tables = (engine.dispatch, engine.pool.dispatch, engine.dialect.dispatch)
    return engine.get_execution_options(), [
        len(getattr(table, name).listeners) for table in tables for name in table._event_names]


def is_idle(engine: Any) -> bool:
    """The other kinds of pools keep one connection, which may hold a database in memory."""
    pools, pool = sys.modules['sqlalchemy.pool'], engine.pool
    is_in_memory = engine.name in ('sqlite', 'duckdb') and (
        ':memory:' in (engine.url.database or ':memory:')
        or engine.url.query.get('mode') == 'memory')
    return not is_in_memory and (
        type(pool) is pools.NullPool or type(pool) is pools.QueuePool and pool.checkedout() == 0)


@reduces(ENGINE)
def reduce_engine(pickler: Any, engine: Any) -> tuple:
    options, at_first = CREATED.get(engine, ({}, None))
    if not is_idle(engine):
        return pickler.placeholder('database connection', 'it is in use, or holds data in memory')
    if at_first != set_up(engine) or 'pool' in options:
        return pickler.placeholder('database engine', 'its listeners or options cannot be saved')
    if type(engine.pool) is sys.modules['sqlalchemy.pool'].QueuePool and engine.pool.checkedin():
        pickler.findings.remarks.append(
            'idle connections, whose temporary tables and settings end with the process')
    options = {**options, 'url': engine.url, 'echo': engine.echo}
    return functools.partial(sys.modules['sqlalchemy'].create_engine, **options), ()
