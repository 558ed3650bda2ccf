"""HTTPX: closed clients."""

from ..pickling.ended import ends_when

ends_when(lambda client: client.is_closed, 'httpx.Client', 'httpx.AsyncClient',
          'httpx2.Client', 'httpx2.AsyncClient')
