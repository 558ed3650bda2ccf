"""HTTPX: closed clients, and responses."""

from ..pickling.ended import ends_when
from ..support import TRANSIENT

ends_when(lambda client: client.is_closed, 'httpx.Client', 'httpx.AsyncClient',
          'httpx2.Client', 'httpx2.AsyncClient')
# Their own pickles leave out the connection and the body's stream.
TRANSIENT.update((f'{package}.{name}', ('extensions', 'stream'))
                 for package in ('httpx', 'httpx2') for name in ('Request', 'Response'))
