"""Requests: responses and sessions."""

from typing import Any

from ..pickling.calls import with_attributes
from ..support import TRANSIENT, reduces

RESPONSE = 'requests.models.Response'
# A loaded session opens its connections again.
TRANSIENT['requests.adapters.HTTPAdapter'] = ('poolmanager', 'proxy_manager')


@reduces(RESPONSE)
def reduce_response(pickler: Any, response: Any) -> tuple:
    """A response's own pickle would download the rest of a streamed body."""
    if not response._content_consumed and not getattr(response.raw, 'closed', True):
        return pickler.placeholder('response that is still being read', 'it cannot be saved')
    return with_attributes(response, _content_consumed=True)
