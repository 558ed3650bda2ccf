"""The code that is known to use no GPU. test/live/helper/need_cases.py runs each library."""

from __future__ import annotations

import importlib.machinery
import sys

from ..naming import is_installed, module_names

STANDARD = frozenset('''
    __future__ abc argparse array base64 binascii bisect builtins bz2 calendar cmath codecs
    collections colorsys configparser contextlib contextvars copy csv dataclasses datetime decimal
    difflib encodings enum errno fnmatch fractions functools genericpath getpass glob gzip hashlib
    heapq html http io itertools json locale logging lzma math mmap numbers operator os pathlib
    posix posixpath pprint random re reprlib secrets shutil stat statistics string struct sys
    tarfile tempfile textwrap time types typing unicodedata urllib uuid warnings weakref xml zipfile
    zlib zoneinfo _abc _bisect _bz2 _codecs _collections _collections_abc _contextvars _csv
    _functools _hashlib _heapq _io _json _lzma _operator _random _stat _struct _typing _warnings
    _weakref _weakrefset
'''.split())
LIBRARIES = frozenset('''
    numpy pandas scipy sklearn matplotlib mpl_toolkits matplotlib_inline cycler seaborn PIL pyarrow
    dateutil pytz tqdm requests IPython.display IPython.core.display IPython.core.display_functions
    IPython.lib.display contourpy kiwisolver pybind11_builtins
'''.split())
# Parts of those packages that load or run code which the cell does not name.
EXCEPT = frozenset('''
    logging.config numpy.ctypeslib numpy.f2py numpy.distutils numpy.testing pandas.io.pickle
    pyarrow.cuda pyarrow._cuda tqdm.keras tqdm.dask tqdm.contrib matplotlib.animation
    sklearn.externals scipy._lib.array_api_compat
'''.split())
# Instances that are safe to hold, although their modules are not safe to call.
INERT_TYPES = frozenset('''
    torch.device torch.dtype torch.Size _thread.lock _thread.RLock inspect.Signature
    ipykernel.iostream.OutStream logging.Logger logging.RootLogger
'''.split())
# Instances that hold code or objects which the garbage collector does not list.
OPAQUE_TYPES = frozenset('''
    builtins.generator builtins.coroutine builtins.async_generator builtins.frame builtins.code
    builtins.weakproxy builtins.weakcallableproxy weakref.ProxyType weakref.CallableProxyType
    numpy.flatiter numpy.nditer numpy.broadcast operator.attrgetter operator.methodcaller
'''.split())
# Once one of these is imported, a library above may compute on a GPU.
ACCELERATORS = ('cudf.pandas', 'cuml.accel', 'cuml.experimental.accel', 'sklearnex',
                'cupyx.scipy.fft')

# Built-in functions that reach code or variables by a computed name.
UNSAFE_BUILTINS = frozenset('''
    eval exec compile getattr globals locals vars breakpoint __import__
'''.split())
# Attributes, functions and keywords that start a process, load code, reach objects by a computed
# name, or show the lease. They count on any object, because its type is not known beforehand.
UNSAFE_NAMES = frozenset('''
    system popen fork forkpty posix_spawn posix_spawnp execl execle execlp execlpe execv execve
    execvp execvpe spawnl spawnle spawnlp spawnlpe spawnv spawnve spawnvp spawnvpe
    subprocess ctypes ctypeslib importlib import_module inspect threading multiprocessing joblib
    pickle read_pickle allow_pickle read_hdf HDFStore eval query get_type_hints get_field
    attrgetter methodcaller FunctionType LambdaType CodeType modules meta_path path_hooks
    _getframe _current_frames tb_frame gi_frame cr_frame ag_frame breakpointhook base
    environ environb getenv getenvb putenv unsetenv expandvars cuda
    __dict__ __globals__ __builtins__ __subclasses__ __getattribute__ __self__ __loader__ __spec__
    __code__ __reduce__ __reduce_ex__
'''.split())

# Magics that run none of their text, and those whose text is Python.
QUIET_MAGICS = frozenset('''
    matplotlib gpus pwd cd who history hist precision lsmagic writefile markdown html latex svg
'''.split())
PYTHON_MAGICS = frozenset('time timeit capture config pinfo pinfo2'.split())


class MayUseGpu(Exception):
    """Ends the check. The text completes "it needs a GPU, because …"."""


def is_known(module: object) -> bool:
    """Whether a module of this name is on the lists, and no file of the user's has its name."""
    if not isinstance(module, str):
        return False
    parts = module.split('.')
    prefixes = {'.'.join(parts[:length + 1]) for length in range(len(parts))}
    if (parts[0] not in STANDARD and prefixes.isdisjoint(LIBRARIES)) or prefixes & EXCEPT:
        return False
    if parts[0] in sys.modules:
        file = module_names(sys.modules[parts[0]]).get('__file__')
    else:
        file = getattr(importlib.machinery.PathFinder.find_spec(parts[0]), 'origin', None)
    return not isinstance(file, str) or is_installed(file)
