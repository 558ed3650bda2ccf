"""The state of a namespace without a kernel: cells run, what they changed is captured and applied.

Several sides may be in one process; the one that works is `__main__` then.
"""

import base64
import builtins
import hashlib
import itertools
import linecache
import mmap
import os
import sys
import time
import traceback
import types

sys.path.insert(0, os.path.join(os.path.dirname(__file__), '..', '..', '..', 'live', 'helper'))
import nbos_helper.libraries  # noqa: E402, F401 Registers the reducers.
from nbos_helper.namespace.apply import apply_state  # noqa: E402
from nbos_helper.namespace.capture import capture  # noqa: E402
from nbos_helper.namespace.unit_index import UnitIndex  # noqa: E402
from nbos_helper.namespace.registry import Registry  # noqa: E402

del sys.path[0]
INLINE_BYTES = 64 * 1024
CELL_NUMBERS = itertools.count(1)


class HashTracker:
    """Stands in for the page tracker: every buffer is hashed."""

    def __init__(self, folder):
        self.folder = folder
        self.written = 0

    def hashes(self, views):
        return {place: hashlib.sha256(view).hexdigest() for place, view in views.items()}

    def finish(self):
        pass

    def write_blob(self, view, content_hash=None):
        content = bytes(view)
        self.written += len(content)
        blob = {'hash': hashlib.sha256(content).hexdigest(), 'bytes': len(content), 'mac': ''}
        if content_hash not in (None, blob['hash']):
            raise AssertionError('the hash given is not that of the content')
        if len(content) <= INLINE_BYTES:
            blob['inline'] = base64.b64encode(content).decode()
        else:
            with open(os.path.join(self.folder, blob['hash']), 'wb') as file:
                file.write(content)
        return blob

    def read_blob(self, blob):
        if 'inline' in blob:
            return base64.b64decode(blob['inline'])
        with open(os.path.join(self.folder, blob['hash']), 'rb') as file:
            return mmap.mmap(
                file.fileno(), blob['bytes'], flags=mmap.MAP_PRIVATE,
                prot=mmap.PROT_READ | mmap.PROT_WRITE,
            )


class Side:
    """A namespace, and what the helper knows of it. `folder` takes large buffers."""

    def __init__(self, folder):
        self.main = types.ModuleType('__main__')
        self.names = self.main.__dict__
        self.names.update({'__builtins__': builtins, 'In': [], 'Out': {}})
        self.registry = Registry(self.names)
        self.tracker = HashTracker(folder)

    def run(self, code):
        """Its traceback, '' for none."""
        sys.modules['__main__'] = self.main
        self.registry.release_held()
        filename = f'<cell {os.getpid()} {next(CELL_NUMBERS)}>'
        linecache.cache[filename] = (len(code), None, code.splitlines(True), filename)
        try:
            exec(compile(code, filename, 'exec'), self.names)
            return ''
        except Exception:
            return traceback.format_exc()

    def cell(self, code, reached, limits):
        error = self.run(code)
        reached = None if reached is None else set(reached)
        self.tracker.written = 0
        started = time.perf_counter()
        delta = capture(self.names, reached, self.registry, self.tracker, limits)
        ms = (time.perf_counter() - started) * 1000
        self.check_index()
        return {'delta': delta, 'error': error, 'ms': ms, 'written': self.tracker.written}

    def check_index(self) -> None:
        fresh = UnitIndex()
        for record in self.registry.units.values():
            fresh.update(record)
        assert vars(fresh) == vars(self.registry.index), 'a unit has changed behind the index'

    def apply(self, update):
        sys.modules['__main__'] = self.main
        return apply_state(self.names, update, self.registry, self.tracker.read_blob)

    def check(self, code):
        return {'error': self.run(code)}

    def value(self, code):
        sys.modules['__main__'] = self.main
        try:
            return {'value': str(eval(code, self.names)), 'error': ''}
        except Exception:
            return {'value': '', 'error': traceback.format_exc()}
