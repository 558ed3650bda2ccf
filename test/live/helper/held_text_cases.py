"""Prints whether the helper still holds a text that a cell has let go, by how much memory is free.

Argument: a folder for large buffers.
"""

import json
import sys
from unittest import mock

from state_side import Side  # isort: skip It makes the helper known.
from nbos_helper.namespace import witness


def is_held(free_mb):
    side = Side(sys.argv[1])
    with mock.patch.object(witness, 'host_room', return_value=free_mb << 20):
        side.cell("rows = [f'{n:01000}' for n in range(20_000)]", ['rows'], {})
        text, unheld = side.names['rows'][5], 'x' * free_mb
        assert side.run('rows = None') == ''
        return sys.getrefcount(text) > sys.getrefcount(unheld)


print(json.dumps({'ample': is_held(1000), 'short': is_held(100)}))
