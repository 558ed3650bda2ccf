"""Idle connections and cursors of SQLite, which are made again with their settings."""

import contextlib
import functools
import gc
import operator
import os
import sys
from collections.abc import Iterator
from typing import Any
from urllib.parse import quote

from ..internals import IS_LAYOUT_KNOWN, detect_types_of
from ..naming import full_name
from ..wire import connect_again, ended_cursor, set_factories
from .calls import Call

# Of a database in memory.
DATABASE_BYTES = 16 * 1024 * 1024
# The pragmas that belong to a connection and change what its statements do. Those of the journal
# are left at their safe defaults, because a standby that set them would have to lock the file.
PRAGMAS = (
    'automatic_index', 'busy_timeout', 'cell_size_check', 'foreign_keys',
    'ignore_check_constraints', 'legacy_alter_table', 'query_only', 'read_uncommitted',
    'recursive_triggers', 'reverse_unordered_selects', 'secure_delete', 'temp_store',
    'trusted_schema', 'writable_schema',
)


def functions_of(connection: Any) -> set:
    return set(connection.execute(
        'select name, narg from pragma_function_list union select name, 0'
        ' from pragma_collation_list'))


@contextlib.contextmanager
def plain_rows(connection: Any) -> Iterator[None]:
    factories = connection.row_factory, connection.text_factory
    set_factories(connection, (None, str))
    try:
        yield
    finally:
        set_factories(connection, factories)


def is_open_here(path: str) -> bool:
    """Whether this process has a descriptor of the file that is now at `path`."""
    if not os.path.exists(path):
        return False
    file = os.stat(path)
    for descriptor in os.listdir('/dev/fd'):
        # The descriptor of the listing itself is closed by now.
        with contextlib.suppress(OSError):
            if os.path.samestat(os.fstat(int(descriptor)), file):
                return True
    return False


def database_obstacle(connection: Any) -> str:
    """Words that say what a new connection to SQLite would lack, or '' if nothing."""
    if full_name(type(connection)) != 'sqlite3.Connection':
        return 'of a subclass'
    if connection.in_transaction:
        return 'with uncommitted changes'
    with plain_rows(connection):
        (_, _, path), *others = connection.execute('pragma database_list').fetchall()
        if others:
            return 'with temporary tables or attached databases'
        if path and not is_open_here(path):
            return 'whose file was deleted, moved or replaced'
        if functions_of(connection) != functions_of(type(connection)(':memory:')):
            return 'with functions or collations of your own'
        if connection.execute('pragma locking_mode').fetchall() == [('exclusive',)]:
            return 'with an exclusive lock'
        if not IS_LAYOUT_KNOWN:
            return 'in this build of Python'
        if not path and database_bytes(connection) > DATABASE_BYTES:
            return f'with more than {DATABASE_BYTES >> 20} MB in memory'
    return ''


def database_bytes(connection: Any) -> int:
    query = 'select page_count * page_size from pragma_page_count, pragma_page_size'
    return connection.execute(query).fetchall()[0][0]


def settings_of(connection: Any) -> set[str]:
    """The statements that give a new connection the pragmas of this one."""
    values = [(name, value) for name in PRAGMAS
              for value, in connection.execute(f'pragma {name}')]
    # This pragma cannot be read.
    values += connection.execute("select 'case_sensitive_like', 'a' not like 'A'").fetchall()
    return {f'pragma {name} = {value};' for name, value in values}


def is_read_only(connection: Any) -> bool:
    """Python cannot ask for the mode, and a trial would lock the file. So this reads a plan."""
    plan = connection.execute('explain begin immediate').fetchall()
    return any(step[1:4] == ('Transaction', 0, 0) for step in plan)


def database_again(connection: Any) -> 'tuple | None':
    """A connection between two transactions, with all that can be read back from it."""
    if database_obstacle(connection):
        return None
    with plain_rows(connection):
        path, content = connection.execute('pragma database_list').fetchall()[0][2], None
        if not path:
            # `serialize` raises for an empty database.
            content = connection.serialize() if database_bytes(connection) else b''
        settings = settings_of(connection) - settings_of(type(connection)(':memory:'))
        types = detect_types_of(connection)
        made = Call(connect_again, path, connection.isolation_level, content, types)
        if path and is_read_only(connection):
            made = Call(functools.partial(
                sys.modules['sqlite3'].connect, f'file:{quote(path)}?mode=ro', uri=True,
                isolation_level=connection.isolation_level, check_same_thread=False,
                detect_types=types))
    steps = [made, Call(operator.methodcaller('executescript', ''.join(sorted(settings))), made)]
    if getattr(connection, 'autocommit', None) is True:
        steps.append(Call(setattr, made, 'autocommit', True))
    state = (connection.row_factory, connection.text_factory)
    return operator.getitem, (steps, 0), state, None, None, set_factories


def written_database(reduction: tuple) -> str:
    """The file that a result of `database_again` opens for writing, or ''."""
    if reduction[-1] is not set_factories:
        return ''
    connect, arguments = reduction[1][0][0].reduced
    return arguments[0] if connect is connect_again else ''


def has_rows_left(cursor: Any) -> bool:
    """From Python 3.11 on, a cursor lets go of its statement when it has no rows left."""
    return any(type(each).__name__ == 'Statement' for each in gc.get_referents(cursor))


def cursor_again(cursor: Any) -> 'tuple | None':
    is_plain = full_name(type(cursor)) == 'sqlite3.Cursor' and sys.version_info >= (3, 11)
    if not is_plain or has_rows_left(cursor):
        return None
    if database_again(cursor.connection) is None:
        return None
    return ended_cursor, (cursor.connection, *cursor_facts(cursor))


def cursor_facts(cursor: Any) -> tuple:
    names = tuple(column[0] for column in cursor.description or ())
    facts = {name: getattr(cursor, name)
             for name in ('arraysize', 'lastrowid', 'rowcount', 'row_factory')}
    return names, facts
