"""urllib3: responses that were read to their end, such as the `raw` of one of Requests."""

from typing import Any

from ..pickling.ended import ends_when, reduce_ended


@ends_when(lambda response: response.isclosed(), 'urllib3.response.HTTPResponse')
def reduce_response(pickler: Any, response: Any) -> tuple:
    """The pool has connections that other responses may use."""
    return reduce_ended(pickler, response, _pool=None, _connection=None)
