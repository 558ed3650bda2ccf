"""Chroma: a persistent client has all its data in files, and opens them again."""

import operator
import os
import sys
from typing import Any

from ..naming import full_name, loaded
from ..pickling.calls import Call
from ..support import COMPARED, ON_TAKEOVER, reduces
from ..wire import make_bare

SERVER = 'chromadb.api.rust.RustBindingsAPI'
COMPARED[SERVER] = ()


def is_open_on_files(server: Any) -> bool:
    return 'bindings' in vars(server) and os.path.exists(database_of(server))


def database_of(server: Any) -> str:
    """The path of the database, or '' for a database in memory."""
    settings = server.get_settings()
    path = os.path.join(settings.persist_directory, 'chroma.sqlite3')
    return path if settings.is_persistent else ''


@reduces(SERVER)
def reduce_server(pickler: Any, server: Any) -> tuple:
    if 'bindings' not in vars(server):
        return make_bare, (type(server),)
    if not is_open_on_files(server):
        if not database_of(server):
            return pickler.placeholder('database in memory', 'it cannot be saved')
        return pickler.placeholder('database', f'{database_of(server)} is not found from here')
    pickler.findings.writes.add(database_of(server))
    pickler.findings.load_writes = True
    client = Call(sys.modules['chromadb'].AdminClient, server.get_settings())
    # On a host without the file, the load must fail before Chroma creates an empty database.
    steps = (Call(os.stat, database_of(server)), Call(getattr, client, '_server'))
    return operator.getitem, (steps, 1)


def reopen() -> None:
    """Chroma caches its indexes, and would not see the vectors that another process has added."""
    shared = loaded('chromadb.api.shared_system_client')
    for system in shared.SharedSystemClient._identifier_to_system.values() if shared else ():
        for server in system.components():
            if full_name(type(server)) == SERVER and is_open_on_files(server):
                server.stop()
                server.start()


ON_TAKEOVER.append(reopen)
