"""tiktoken: encodings."""

import functools
import operator
import sys
from typing import Any

from ..pickling.calls import Call
from ..support import reduces
from ..wire import library_object, make_bare, set_plain

REGISTRY = 'tiktoken.registry'


@reduces('tiktoken.core.Encoding')
def reduce_encoding(pickler: Any, encoding: Any) -> tuple:
    """Saves the vocabulary. The library's pickle has only a name, and downloads the rest again."""
    special = set(encoding._special_tokens.values())
    if special != getattr(encoding, '_special_token_values', special):
        return pickler.placeholder('encoding', 'its special tokens were changed in place')
    made = Call(make_bare, type(encoding))
    if sys.modules[REGISTRY].ENCODINGS.get(encoding.name) is encoding:
        # `get_encoding` then returns this object, as it did before.
        registered = Call(library_object, REGISTRY, 'ENCODINGS')
        made = Call(dict.setdefault, registered, encoding.name, made)
    initialize = functools.partial(
        sys.modules['tiktoken'].Encoding.__init__, pat_str=encoding._pat_str,
        mergeable_ranks=encoding._mergeable_ranks, special_tokens=encoding._special_tokens)
    steps = (made, Call(initialize, made, encoding.name))
    attributes = {key: value for key, value in vars(encoding).items() if key != '_core_bpe'}
    return operator.getitem, (steps, 0), attributes, None, None, set_plain
