"""NumPy: the global generator and the options. Arrays are in pickling/arrays.py."""

import sys

from ..naming import is_plain, loaded
from ..pickling.ended import ends_when, raises, reduce_unusable
from ..support import ABSENT, adapter

# An iterator that is closed, or past its end, has no current value.
ends_when(raises(lambda walk: walk.value, 'ValueError'), 'numpy.nditer')(reduce_unusable)


@adapter('numpy-random')
class NumpyRandom:
    """The legacy generator behind numpy.random.rand and its like."""

    @staticmethod
    def take():
        numpy = loaded('numpy')
        if numpy is None or 'numpy.random' not in sys.modules:
            return ABSENT
        name, keys, at, has_gauss, gauss = numpy.random.get_state()
        return (name, keys.tobytes(), int(at), int(has_gauss), float(gauss))

    @staticmethod
    def give(value):
        import numpy

        name, keys, at, has_gauss, gauss = value
        numpy.random.set_state((name, numpy.frombuffer(keys, 'uint32'), at, has_gauss, gauss))


@adapter('numpy-options')
class NumpyOptions:
    @staticmethod
    def take():
        numpy = loaded('numpy')
        if numpy is None or not hasattr(numpy, 'get_printoptions'):
            return ABSENT
        options = numpy.get_printoptions()
        # Formatters are functions of the user; what numpy 2 adds for itself is not settable.
        return ({k: v for k, v in options.items()
                 if is_plain(v) and k not in ('override_repr', 'formatter')},
                numpy.geterr())

    @staticmethod
    def give(value):
        import numpy

        # Formatters go back to none otherwise.
        formatter = numpy.get_printoptions()['formatter']
        numpy.set_printoptions(**value[0], formatter=formatter)
        numpy.seterr(**value[1])
