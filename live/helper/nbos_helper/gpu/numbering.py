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
# The variable that holds the path of the libcuda.so.1 stand-in. See stand_in.py.
STAND_IN = 'NOTEBOOKOS_GPU_LIBRARY'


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


def start_child() -> None:
    """Also maps a value that the child was started with, as in `CUDA_VISIBLE_DEVICES=0 python`."""
    if STAND_IN in os.environ:
        __import__('_nbos_stand_in').load()
    os.environ.__class__ = LeasedEnvironment
    if VISIBLE in os.environ:
        os.environ[VISIBLE] = os.environ[VISIBLE]
    else:
        del os.environ[VISIBLE]
