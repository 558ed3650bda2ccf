"""OpenAI: API clients, which connect again in a new process."""

from typing import Any

from ..pickling.ended import ends_when
from ..support import TRANSIENT
from ..wire import set_plain

# The library uses these only if the user passed no `http_client`, so their TLS settings, which
# cannot be read back, are the defaults.
OWN_CLIENTS = ('openai._base_client.SyncHttpxClientWrapper',
               'openai._base_client.AsyncHttpxClientWrapper')
CONNECTIONS = ('_transport', '_mounts')
TRANSIENT.update(dict.fromkeys(OWN_CLIENTS, CONNECTIONS))


# This replaces the rule for other clients of HTTPX, which are saved only once they are closed.
@ends_when(lambda client: True, *OWN_CLIENTS)
def reduce_client(pickler: Any, client: Any) -> tuple:
    state = {key: value for key, value in vars(client).items() if key not in CONNECTIONS}
    return type(client), (), state, None, None, set_plain
