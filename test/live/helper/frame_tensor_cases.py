"""Frees the arrays of a traceback, with a mock of CuPy. Argument: the folder of the helper."""

import collections
import gc
import sys
import traceback
import types
import weakref

sys.path.insert(0, sys.argv[1])
from nbos_helper.gpu.frame_tensors import (  # noqa: E402
    frames_of,
    free_tensors,
    other_libraries_bytes,
)

ALIVE: weakref.WeakSet = weakref.WeakSet()
Pair = collections.namedtuple('Pair', 'batch label')


class Array:
    shape, nbytes = (2, 3), 10

    def __init__(self, name: str = 'local', device: str = 'gpu') -> None:
        self.name, self.device = name, device
        ALIVE.add(self)


class Trainer:
    def __init__(self) -> None:
        self.history, self.batch = [0.9], Array()


def make_step(weights: Array) -> types.FunctionType:
    def step(model: list, of_library: dict) -> None:
        assert weights
        count, batch, on_cpu, trainer = 3, Array(), Array('on the CPU', 'CPU:0'), Trainer()
        nested = [Pair(batch, 'cat'), {'loss': Array(), 'step': 7}, (1, (Array(),))]
        nested.append(nested)
        state = collections.OrderedDict([(Array(), 'moment'), ('rate', 0.1)])
        recent, captured = collections.deque([Array(), 2]), Array()
        closure = lambda: captured  # noqa: E731
        raise ValueError(len([count, on_cpu, trainer, state, recent, closure]))

    return step


sys.modules['cupy'] = types.ModuleType('cupy')
sys.modules['cupy'].ndarray = Array
variables = {'model': [Array('of the notebook')]}
library = {'cache': [Array('of a library')], 'step': make_step(Array('of a living closure'))}
try:
    library['step'](variables['model'], library)
except ValueError as caught:
    error = caught
kept_by_debugger = error.__traceback__.tb_next.tb_frame.f_locals
lines = traceback.extract_tb(error.__traceback__)

# The size is an estimate, which includes what only a library shares.
assert other_libraries_bytes(frames_of(error), variables) == 90
assert free_tensors(error, variables)
gc.collect()
alive = sorted(each.name for each in ALIVE)
assert alive == ['of a library', 'of a living closure', 'of the notebook', 'on the CPU'], alive
assert traceback.extract_tb(error.__traceback__) == lines
found = error.__traceback__.tb_next.tb_frame.f_locals
FREED = '<GPU tensor of shape (2, 3), freed by NotebookOS>'
assert repr(found['batch']) == repr(found['closure']()) == FREED
assert (found['count'], found['trainer'].history, found['recent'][1]) == (3, [0.9], 2)
assert repr(found['nested']).replace(FREED, 'X') == (
    "[Pair(batch=X, label='cat'), {'loss': X, 'step': 7}, (1, (X,)), [...]]")
assert sorted(map(str, found['state'].values())) == ['0.1', 'moment']
assert found['model'] is variables['model'] and type(found['model'][0]) is Array
assert type(library['cache'][0]) is type(found['weights']) is Array
print('right')
