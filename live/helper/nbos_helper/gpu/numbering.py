"""Makes the numbers in CUDA_VISIBLE_DEVICES count the GPUs of the lease.

Notebooks and scripts often set that variable to 0. Child Pythons load a copy of this file at their
start (see children.py), so it imports only modules that are loaded by then.
"""

import os
import sys

VISIBLE = 'CUDA_VISIBLE_DEVICES'
# CUDA's numbers of the lease.
LEASED = 'CUDA_LEASED_DEVICES'
# The last value of VISIBLE that is in CUDA's numbers already.
MAPPED = 'CUDA_MAPPED_DEVICES'
# The socket on which this kernel's processes ask for GPU memory.
ROOM = 'NOTEBOOKOS_GPU_ROOM'


class LeasedEnvironment(os._Environ):
    """The class of `os.environ`."""

    # It is pickled as the environment, not refused as a part of the helper.
    __module__ = 'os'

    def __setitem__(self, key: str, value: str) -> None:
        if key == VISIBLE and isinstance(value, str):
            is_mapped = value == self.get(MAPPED)
            put(self, value if is_mapped else self.within_lease(value), VISIBLE, MAPPED)
        elif key not in (LEASED, MAPPED):
            super().__setitem__(key, value)

    def __delitem__(self, key: str) -> None:
        # Without the variable, CUDA would see all GPUs of the host.
        if key == VISIBLE:
            put(self, self.get(LEASED, ''), VISIBLE, MAPPED)
        elif key not in (LEASED, MAPPED):
            super().__delitem__(key)

    def clear(self) -> None:
        for key in list(self):
            del self[key]

    def warn(self, text: str) -> None:
        print('NotebookOS:', text, file=sys.stderr)

    def within_lease(self, text: str) -> str:
        names = [name.strip() for name in text.split(',')]
        if names[0] in ('', '-1'):
            return text
        if not self.get(LEASED):
            return ''
        lease = self[LEASED].split(',')
        if all(name.isdigit() and int(name) < len(lease) for name in names):
            return ','.join(lease[int(name)] for name in names)
        if not set(names) <= set(lease):
            self.warn(f'{VISIBLE}={text} names GPUs that this cell does not have. It has '
                      f'{len(lease)}, counted from 0, and uses those.')
            names = lease[:len(names)]
        return ','.join(names)


def put(environment: os._Environ, value: str, *keys: str) -> None:
    for key in keys:
        os._Environ.__setitem__(environment, key, value)


def wrap_allocations() -> None:
    """Loads ask_for_room.c, whose cudaMalloc all libraries get that are loaded afterwards."""
    sys.meta_path.insert(0, CONTEXT_REQUEST)
    try:
        __import__('_ctypes').dlopen(os.environ[ROOM] + '.so', os.RTLD_GLOBAL)
    except (KeyError, ImportError, AttributeError, OSError):
        # A failed allocation then gives its usual error. `nbos doctor --gpu` shows that.
        return


class ContextRequest:
    """Asks for room just before PyTorch creates its CUDA context, which is no cudaMalloc.

    A cell books a context at its start, but a neighbour's allocation may take that memory.
    """

    is_queued = False

    def find_spec(self, *_: object) -> None:
        """Notices the import of `torch.cuda`, after which PyTorch imports further modules."""
        names = getattr(sys.modules.get('torch.cuda'), '__dict__', {})
        if not self.is_queued and 'empty_cache' in names and '_lazy_call' in names:
            self.is_queued = True
            names['_lazy_call'](self.ask)

    def ask(self) -> None:
        try:
            __import__('ctypes').CDLL(os.environ[ROOM] + '.so').nbos_ask_for_context()
        except (KeyError, OSError):
            return


CONTEXT_REQUEST = ContextRequest()


def start_child() -> None:
    """Also maps a value that the child was started with, as in `CUDA_VISIBLE_DEVICES=0 python`."""
    if ROOM in os.environ:
        wrap_allocations()
    os.environ.__class__ = LeasedEnvironment
    if VISIBLE in os.environ:
        os.environ[VISIBLE] = os.environ[VISIBLE]
    else:
        del os.environ[VISIBLE]
