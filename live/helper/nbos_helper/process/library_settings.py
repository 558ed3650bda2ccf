"""Settings and random generators of NumPy, Numba, pandas, matplotlib, torch and Keras."""

import contextlib
import ctypes
import pickle
import sys
import warnings
from typing import Any

from .ambient import ABSENT, adapter
from .attached import place
from ..gpu.imports import GPU_IMPORTS
from ..gpu.torch_settings import DefaultDevice, give_old_states
from ..kernel import HELPER
from ..library_tables import LIBRARIES, Table
from ..naming import is_plain, loaded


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


@adapter('numba-random')
class NumbaRandom:
    """Compiled code has its own generators behind `random` and `numpy.random`."""

    # Of Numba's `rnd_state_t`, without its last field. Its getter omits a pending normal variate.
    STATE_BYTES = 2512

    @staticmethod
    def addresses(native: Any) -> tuple:
        return native.rnd_get_py_state_ptr(), native.rnd_get_np_state_ptr()

    @staticmethod
    def take() -> Any:
        native = loaded('numba._helperlib')
        if native is None:
            return ABSENT
        return [ctypes.string_at(address, NumbaRandom.STATE_BYTES)
                for address in NumbaRandom.addresses(native)]

    @staticmethod
    def give(value: list) -> None:
        from numba import _helperlib

        for address, state in zip(NumbaRandom.addresses(_helperlib), value):
            ctypes.memmove(address, state, NumbaRandom.STATE_BYTES)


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


@adapter('pandas-options')
class PandasOptions:
    """Options that differ from their defaults."""

    @staticmethod
    def take():
        config = loaded('pandas._config.config')
        if config is None:
            return ABSENT
        changed = {}
        for key, option in config._registered_options.items():
            value = PandasOptions.value(config, key)
            if is_plain(value) and value != option.defval:
                changed[key] = value
        return changed

    @staticmethod
    def value(config, key):
        """Without get_option, which warns of deprecated keys."""
        at = config._global_config
        for part in key.split('.'):
            at = at[part]
        return at

    @staticmethod
    def give(value):
        import pandas

        for key in PandasOptions.take() or ():
            if key not in value:
                pandas.reset_option(key)
        for key, each in value.items():
            pandas.set_option(key, each)


@adapter('matplotlib')
class MatplotlibSettings:
    """rcParams that can be pickled; with the inline backend also IPython's side of it."""

    # The values at the last look, and what it gave.
    seen = [None, {}]

    @staticmethod
    def take():
        matplotlib = loaded('matplotlib')
        if matplotlib is None or not hasattr(matplotlib, 'rcParams'):
            return ABSENT
        # dict's own access: asking for the backend would choose one. Lists are copied, a cell may
        # change them in place.
        values = [tuple(value) if type(value) is list else value
                  for value in dict.values(matplotlib.rcParams)]
        values.append(MatplotlibSettings.is_inline())
        if values != MatplotlibSettings.seen[0]:
            settings = zip(dict.keys(matplotlib.rcParams), values)
            carried = {key: value for key, value in settings if MatplotlibSettings.carries(value)}
            if not values[-1]:
                # The first figure turns it on.
                carried.pop('interactive', None)
            MatplotlibSettings.seen = [values, carried]
        return MatplotlibSettings.seen[1]

    @staticmethod
    def is_inline():
        """Whether IPython shows figures below cells already."""
        callbacks = HELPER.shell.events.callbacks['post_execute']
        return any(getattr(each, '__name__', '') == 'flush_figures' for each in callbacks)

    @staticmethod
    def carries(value):
        """Data, and objects as the cycle of colours; not the mark for a backend still to choose."""
        if is_plain(value):
            return True
        if type(value) is object:
            return False
        with contextlib.suppress(Exception):
            pickle.dumps(value)
            return True
        return False

    @staticmethod
    def give(value):
        import matplotlib

        settings = dict(value)
        backend = settings.pop('backend', None)
        with warnings.catch_warnings():
            warnings.simplefilter('ignore')
            for key, each in settings.items():
                if key in matplotlib.rcParams:
                    matplotlib.rcParams[key] = each
        if isinstance(backend, str) and 'inline' in backend:
            HELPER.shell.run_line_magic('matplotlib', 'inline')
            # The backend has two names, and turns `plt.ion` on.
            dict.__setitem__(matplotlib.rcParams, 'backend', backend)
            matplotlib.interactive(settings.get('interactive', True))
        elif isinstance(backend, str):
            matplotlib.use(backend)


@place('colormaps of matplotlib')
class Colormaps:
    """name → colormap, of those that no import has registered."""

    table: 'Table | None' = None

    @staticmethod
    def learn() -> None:
        entries = getattr(getattr(loaded('matplotlib.cm'), '_colormaps', None), '_cmaps', None)
        if Colormaps.table is None and entries is not None:
            Colormaps.table = Table(('matplotlib.cm', '_colormaps', '_cmaps'), entries, False)
            LIBRARIES.registries[Colormaps.table] = len(entries)

    @staticmethod
    def take() -> dict:
        table = Colormaps.table
        if table is None:
            return {}
        return {name: each for name, each in table.entries.items() if name not in table.at_import}

    @staticmethod
    def give(value: dict) -> None:
        if Colormaps.table is not None:
            Colormaps.table.entries.update(value)


LIBRARIES.after_import.append(Colormaps.learn)


@adapter('torch-random')
class TorchRandom:
    @staticmethod
    def take():
        torch = loaded('torch')
        if torch is None or not hasattr(torch, 'get_rng_state'):
            return ABSENT
        return (bytes(torch.get_rng_state().numpy()), [])

    @staticmethod
    def give(value):
        import torch

        torch.set_rng_state(torch.frombuffer(bytearray(value[0]), dtype=torch.uint8))
        give_old_states(value[1])


@adapter('torch-options')
class TorchOptions:
    @staticmethod
    def take():
        torch = loaded('torch')
        if torch is None or not hasattr(torch, 'get_default_dtype'):
            return ABSENT
        return (str(torch.get_default_dtype()).partition('.')[2], DefaultDevice.take(torch),
                torch.is_grad_enabled())

    @staticmethod
    def give(value):
        import torch

        dtype, device, grad = value
        torch.set_default_dtype(getattr(torch, dtype))
        torch.set_grad_enabled(grad)
        DefaultDevice.give(torch, device)


@place('global state of Keras')
class KerasState:
    """The counters behind layer names, the seed and the settings, which are thread-local."""

    MODULE = 'keras.src.backend.common.global_state'
    NAMES = ('object_name_uids', 'global_seed_generator', 'global_random_seed', 'dtype_policy',
             'interactive_logging', 'traceback_filtering', 'safe_mode_saving', 'flash_attention')

    @staticmethod
    def take() -> dict:
        module = loaded(KerasState.MODULE)
        if module is None:
            return {}
        state = {name: module.get_global_attribute(name) for name in KerasState.NAMES}
        # By name: layers share the policy object, and would be recorded with it after every cell.
        return {**state, 'dtype_policy': state['dtype_policy'] and state['dtype_policy'].name}

    @staticmethod
    def give(value: dict) -> None:
        GPU_IMPORTS.import_now([KerasState.MODULE])
        module = loaded(KerasState.MODULE)
        if module is None:
            return
        for name, each in value.items():
            if name == 'dtype_policy' and each is not None:
                each = sys.modules['keras'].dtype_policies.get(each)
            module.set_global_attribute(name, each)
