"""NumPy: ufuncs, the global generator and the options. Arrays are in pickling/arrays.py."""

import sys
from typing import Any

from ..naming import is_plain, is_users_module, loaded, module_names, share_freely
from ..pickling.ended import ends_when, raises, reduce_unusable
from ..support import ABSENT, adapter, place, reduces
from ..wire import library_object

# An iterator that is closed, or past its end, has no current value.
ends_when(raises(lambda walk: walk.value, 'ValueError'), 'numpy.nditer')(reduce_unusable)


@reduces('numpy.ufunc')
def reduce_ufunc(pickler: Any, function: Any) -> Any:
    """SciPy's have no `__module__`, so pickle would name any module, even the notebook's."""
    share_freely(pickler, function)
    name = function.__name__
    if getattr(function, '__module__', None):
        return NotImplemented
    for module in ('numpy', 'scipy.special', *list(sys.modules)):
        if module_names(sys.modules.get(module)).get(name) is function:
            if not is_users_module(module):
                return library_object, (module, name)
    return NotImplemented


@reduces('numpy.lib.npyio.BagObj', 'numpy.lib._npyio_impl.BagObj')
def reduce_archive_members(pickler: Any, members: Any) -> Any:
    """The attribute `f` of an open `.npz` file, which has only a weak proxy of that file."""
    return type(members), (object.__getattribute__(members, '_obj').keys.__self__,)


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
        numpy.set_printoptions(**{**value[0], 'formatter': formatter})
        numpy.seterr(**value[1])


@place('formatters of NumPy')
class NumpyFormatters:
    # Once there were some, their absence is saved too.
    had = False

    @staticmethod
    def take() -> dict:
        options = getattr(loaded('numpy'), 'get_printoptions', dict)()
        NumpyFormatters.had |= bool(options.get('formatter'))
        return {'formatter': options.get('formatter')} if NumpyFormatters.had else {}

    @staticmethod
    def give(value: dict) -> None:
        import numpy

        NumpyFormatters.had = True
        numpy.set_printoptions(**value)
