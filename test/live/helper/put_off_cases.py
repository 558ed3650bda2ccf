"""Captures that are put off at random points, with the real tracker and spool.

Usage: put_off_cases.py FOLDER SEED. Prints one JSON object of counts.
"""

from __future__ import annotations

import contextlib
import errno
import gc
import io
import itertools
import json
import math
import os
import pickle
import random
import sys
import threading
from unittest import mock

from state_side import Side  # Must come first: it finds the helper.

from nbos_helper.budget import Limit, PutOff
from nbos_helper.buffers import blobs, hashing, write_back
from nbos_helper.buffers.tracker import BufferTracker
from nbos_helper.kernel import HELPER
from nbos_helper.namespace.capture import capture
from nbos_helper.pickling.memo import Memo

# Small steps, so that small buffers have many points at which a capture can end.
hashing.CHUNK_BYTES = blobs.CHUNK_BYTES = blobs.MOST_UNSYNCED_BYTES = blobs.DELETED_BYTES = 1 << 16
# Other threads would make the points differ from run to run.
hashing.MOST_THREADS = 0
# One for the process: Linux lets only one tracker watch a range of memory.
TRACKER = BufferTracker()
ROUNDS = 40
FIRST = """
import numpy as np
class Box:
    def __init__(self, value): self.value = value
class Careful:
    def __getstate__(self): return dict(vars(self))
rows = [dict(id=n, tokens=[n, n + 1]) for n in range(9000)]
boxes = [Careful() for n in range(200)]
a, b, words = np.arange(90_000.), np.ones(60_000), set(map(str, range(50)))
small = [np.full(3000, n) for n in range(300)]
box = Box(0)
"""
CHANGES = (
    'pass', 'rows[N]["id"] = -N', 'rows[N]["tokens"].append(N)',
    'rows.append(dict(id=N, tokens=[]))',
    'rows[N], rows[0] = rows[0], rows[N]', 'rows[N]["tokens"] = [N]', 'a[N] += 1', 'b += 1',
    'a = a * 2', 'box.value = rows[N]', 'box.value = a', 'box.value = N', 'box = Box(b)',
    'extra = [rows[N]]', 'globals().pop("extra", 0)', 'boxes[N % 200].n = N', 'small[N % 300] += 1',
    'words.add("N")', 'Box.size = N',
)
DESCRIBE = """(rows, a.tobytes(), b.tobytes(), [each[0] for each in small], list(words),
    [vars(each) for each in boxes], getattr(Box, 'size', 0), globals().get('extra'),
    box.value is a, box.value is b, repr(box.value), any(box.value is row for row in rows),
    [any(each is row for row in rows) for each in globals().get('extra', ())])"""


class Kernel:
    """A namespace, and the agent that takes its records."""

    def __init__(self, folder: str) -> None:
        HELPER.key, HELPER.directory, HELPER.blobs = b'key', folder, os.path.join(folder, 'blobs')
        self.spool = os.path.join(folder, 'spool')
        for each in (self.spool, HELPER.blobs):
            os.makedirs(each)
        self.side, self.tracker, self.table = Side(HELPER.blobs), TRACKER, {}

    def run(self, code: str) -> None:
        error = self.side.run(code)
        assert error == '', error

    def save(self, checks: float) -> bool:
        """False if the capture was put off, which it is at the first check after so many."""
        counter, registry = itertools.count(), self.side.registry
        limit = Limit(-1, is_awaited=lambda: next(counter) >= checks)
        before = self.known()
        try:
            delta = capture(self.side.names, None, registry, self.tracker, {'limit': limit})
        except PutOff:
            assert self.known() == before, 'a capture that was put off has changed the registry'
            return False
        finally:
            self.side.check_index()
            assert gc.isenabled()
        self.take(delta)
        return True

    def known(self) -> tuple:
        registry = self.side.registry
        units = {key: (each.version, each.digest, list(each.hashes), each.roots)
                 for key, each in registry.units.items()}
        return units, dict(registry.unit_of), dict(registry.bound), dict(registry.blobs)

    def take(self, delta: dict) -> None:
        assert delta['unreplicated'] == [], delta['unreplicated']
        for unit_id in delta['dropped']:
            self.table.pop(unit_id)
        for unit in delta['units']:
            self.table[unit['id']] = unit
            for name in {blob['hash'] for blob in (unit['skeleton'], *unit['buffers'])}:
                if os.path.exists(os.path.join(self.spool, name)):
                    os.rename(os.path.join(self.spool, name), os.path.join(HELPER.blobs, name))
        assert os.listdir(self.spool) == [], 'files are left in the spool'

    def check_loaded_copy(self, expression: str) -> None:
        copy = Side(HELPER.blobs)
        # This reader checks each blob against its hash.
        copy.tracker.read_blob = blobs.read_blob
        result = copy.apply({'reset': False, 'units': list(self.table.values()), 'dropped': []})
        assert result['failed'] == [], result
        seen = self.side.value(expression)
        assert seen['error'] == '', seen['error']
        assert copy.value(expression) == seen, 'the saved state differs'


def random_changes(folder: str, draw: random.Random) -> int:
    """How many captures were put off."""
    kernel, put_off = Kernel(folder), 0
    kernel.run(FIRST)
    for _ in range(ROUNDS):
        checks = draw.randrange(1, 30)
        kernel.run(draw.choice(CHANGES).replace('N', str(draw.randrange(9000))))
        while not kernel.save(checks):
            put_off += 1
            checks += draw.randrange(checks + 1)
            if draw.random() < 0.4:
                kernel.run(draw.choice(CHANGES).replace('N', str(draw.randrange(9000))))
        kernel.check_loaded_copy(DESCRIBE)
    return put_off


def changes_seen_by_witness(folder: str) -> None:
    """A witness takes note of a change at once, also if the capture is then put off."""
    kernel = Kernel(folder)
    kernel.run('rows = [dict(id=n, tokens=[n]) for n in range(2000)]')
    for change in ('rows[5]["id"] = -N', 'rows[5]["tokens"] = [N]'):
        for checks in itertools.count():
            assert kernel.save(math.inf) and kernel.save(math.inf)
            assert all(each.witness for each in kernel.side.registry.units.values())
            kernel.run(change.replace('N', str(checks + 1)))
            is_saved = kernel.save(checks)
            assert kernel.save(math.inf)
            kernel.check_loaded_copy('rows')
            if is_saved:
                break


def reads_large_memos() -> bool:
    """Without this, a large state is still saved, but a capture is slow to give way."""
    pickler = pickle.Pickler(io.BytesIO())
    pickler.dump([[{n}] for n in range(20_000)])
    memo, expected = Memo(pickler), pickler.memo.copy()
    assert {id(obj): (index, obj) for index, obj in memo.of_types((list, set))} == expected
    assert memo.index_of(pickler) == -1
    return memo.table is not None


def short_pauses(folder: str) -> dict:
    """An array that no pause has time for: 64 steps of hashing, and 64 of writing."""
    kernel = Kernel(folder)
    kernel.run('import numpy as np; a = np.arange(2. ** 19)')
    if kernel.tracker.pages == 'hash':
        return {}
    with mock.patch.object(blobs, 'copy_and_hash', side_effect=AssertionError):
        pauses = next(count for count in range(1, 100) if kernel.save(20))
    kernel.check_loaded_copy('a.tobytes()')
    most_bytes = 0
    for _ in range(5):
        kernel.run('a += 1')
        assert not kernel.save(120)
        sizes = [each.stat().st_size for each in os.scandir(kernel.spool)]
        most_bytes = max(most_bytes, sum(sizes))
    assert kernel.save(1000)
    kernel.check_loaded_copy('a.tobytes()')
    return {'pauses': pauses, 'spooledArrays': most_bytes / 2 ** 22}


def busy_disk(folder: str) -> None:
    """A capture gives way while the disk holds it up. The next one learns of the disk's error."""
    kernel, is_held_up, may_go_on = Kernel(folder), threading.Event(), threading.Event()
    kernel.run('import numpy as np; a = np.arange(2. ** 16)')

    def fail_later(descriptor: int) -> None:
        is_held_up.set()
        assert threading.current_thread() is not threading.main_thread()
        may_go_on.wait()
        raise OSError(errno.EIO, 'late')

    limits = {'limit': Limit(-1, is_awaited=is_held_up.is_set)}
    with mock.patch.object(write_back, 'start_writing', fail_later), contextlib.suppress(PutOff):
        capture(kernel.side.names, None, kernel.side.registry, kernel.tracker, limits)
    assert is_held_up.is_set() and os.listdir(kernel.spool)
    may_go_on.set()
    with contextlib.suppress(OSError):
        kernel.save(math.inf)
        raise AssertionError('the error of the disk was lost')
    assert os.listdir(kernel.spool) == [], 'a damaged file is left in the spool'


if __name__ == '__main__':
    root, seed = sys.argv[1:]
    changes_seen_by_witness(os.path.join(root, 'witness'))
    busy_disk(os.path.join(root, 'busy'))
    counts = {'putOff': random_changes(os.path.join(root, 'random'), random.Random(int(seed))),
              'readsLargeMemos': reads_large_memos(), **short_pauses(os.path.join(root, 'pauses'))}
    print(json.dumps(counts))
