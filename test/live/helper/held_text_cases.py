"""Prints whether the helper holds a text that a cell has let go, by how much memory is free.

Fails if it misses a change after it has released the values. Argument: a folder for large buffers.
"""

import json
import sys
from unittest import mock

from state_side import Side  # isort: skip It makes the helper known.
from nbos_helper.namespace import witness

ROWS = "rows = [f'{n:01000}' for n in range(20_000)] + [float(n) for n in range(9)]"
CHANGES = (
    "rows[7] = 'y' * n",
    'rows[-9] = -(n * zero)',
)


def is_held(free_mb):
    side = Side(sys.argv[1])
    with mock.patch.object(witness, 'host_room', return_value=free_mb << 20):
        side.cell(ROWS, ['rows'], {})
        text, unheld = side.names['rows'][5], 'x' * free_mb
        assert side.run('rows = None') == ''
        return sys.getrefcount(text) > sys.getrefcount(unheld)


def check_change(code):
    side = Side(sys.argv[1])
    # With equal addresses everywhere, only the values can show the change.
    with (mock.patch.object(witness, 'host_room', return_value=0),
          mock.patch.object(witness, 'member_addresses', return_value=0)):
        side.cell(f'{ROWS}; n = 1000; zero = 0.0', None, {})
        assert side.cell('len(rows)', ['rows'], {})['delta']['units'] == []
        assert any(record.witness for record in side.registry.units.values())
        assert len(side.cell(code, ['rows'], {})['delta']['units']) == 1, code


for change in CHANGES:
    check_change(change)
print(json.dumps({'ample': is_held(1000), 'short': is_held(100)}))
