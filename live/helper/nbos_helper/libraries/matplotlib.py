"""Matplotlib: callbacks, animations, settings, figure formats, fonts and colormaps."""

from __future__ import annotations

import dataclasses
import functools
import importlib
import inspect
import itertools
import pickle
import types
import warnings
from typing import Any

from ..buffers.memory import PICKLE_PROTOCOL
from ..kernel import HELPER
from ..library_tables import LIBRARIES
from ..naming import is_of_library, is_plain, loaded
from ..pickling.calls import with_attributes
from ..problems import losing
from ..process.registries import carry_entries
from ..support import ABSENT, SERVICE_THREADS, TRANSIENT, adapter, reduces

SERVICE_THREADS.add('matplotlib')
ANIMATION = 'matplotlib.animation.FuncAnimation'
TRANSIENT[ANIMATION] = ('frame_seq',)
PRINTERS = 'IPython.core.pylabtools'
TEE = type(itertools.tee(())[0])


@reduces(ANIMATION)
def reduce_animation(pickler: Any, animation: Any) -> tuple:
    """Only a window plays `frame_seq`. A repeating animation renews it when it is empty."""
    frames = animation.frame_seq
    is_unplayed = inspect.isgenerator(frames) and inspect.getgeneratorstate(frames) == 'GEN_CREATED'
    is_renewed = is_unplayed and animation._repeat
    return with_attributes(
        animation, frame_seq=iter(()) if is_renewed else frames, **listed_frames(animation))


def listed_frames(animation: Any) -> dict:
    """A repeating animation reads its frames through a tee, which Python 3.14 cannot pickle.

    Only plain sequences are listed, because reading other frames could run the user's code.
    """
    source = getattr(animation, '_tee_from', None)
    if type(source) is not TEE:
        return {}
    given = animation._iter_gen.__defaults__[0]
    if type(given) not in (list, tuple, range, getattr(loaded('numpy'), 'ndarray', None)):
        return {}
    return {'_tee_from': list(itertools.islice(source.__copy__(), animation._save_count))}


@reduces('matplotlib.cbook.CallbackRegistry')
def reduce_callbacks(pickler, registry):
    """Its registry counts on each time it is pickled: no figure would be the same twice."""
    reduced = registry.__reduce_ex__(PICKLE_PROTOCOL)
    state = reduced[2] if len(reduced) > 2 else None
    if isinstance(state, dict) and isinstance(state.get('_cid_gen'), int):
        registry._cid_gen = itertools.count(state['_cid_gen'])
        # matplotlib drops the callbacks by which color bars and images follow their norm.
        for cid, reference in registry.callbacks.get('changed', {}).items():
            callback = reference()
            if isinstance(callback, types.MethodType) and is_of_library(type(callback.__self__)):
                state['callbacks']['changed'][cid] = callback
    return reduced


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
        with losing('a setting of matplotlib cannot be saved'):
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


@adapter('figure-formats', is_setting=True)
class FigureFormats:
    """Type of content → (IPython's function that draws a figure in it, its options)."""

    @staticmethod
    def printers() -> dict[str, functools.partial]:
        figure = getattr(loaded('matplotlib.figure'), 'Figure', None)
        found = {mime: formatter._trait_values.get('type_printers', {}).get(figure)
                 for mime, formatter in HELPER.shell.display_formatter.formatters.items()}
        return {mime: each for mime, each in found.items() if type(each) is functools.partial
                and getattr(each.func, '__module__', None) == PRINTERS}

    @staticmethod
    def take() -> dict | None:
        return {mime: (each.func.__name__, each.keywords)
                for mime, each in FigureFormats.printers().items()} or ABSENT

    @staticmethod
    def give(value: dict) -> None:
        if not value:
            return
        from matplotlib.figure import Figure

        formatters = HELPER.shell.display_formatter.formatters
        for mime in FigureFormats.printers():
            formatters[mime].pop(Figure)
        for mime, (name, options) in value.items():
            draw = functools.partial(getattr(importlib.import_module(PRINTERS), name), **options)
            formatters[mime].type_printers.setdefault(Figure, draw)


@adapter('fonts')
class Fonts:
    """The fonts that were added since the import, each as (list, position, fields)."""

    # name of a list → its fonts at the import
    at_import: dict[str, list] = {}

    @staticmethod
    def lists() -> dict[str, list]:
        manager = getattr(loaded('matplotlib.font_manager'), 'fontManager', None)
        return {name: getattr(manager, name) for name in ('ttflist', 'afmlist') if manager}

    @staticmethod
    def learn() -> None:
        if not Fonts.at_import:
            Fonts.at_import = {name: list(fonts) for name, fonts in Fonts.lists().items()}

    @staticmethod
    def take() -> list | None:
        Fonts.learn()
        added = []
        for name, fonts in Fonts.lists().items():
            if fonts != Fonts.at_import[name]:
                known = set(map(id, Fonts.at_import[name]))
                added += [(name, at, dataclasses.asdict(font)) for at, font in enumerate(fonts)
                          if id(font) not in known]
        return added or ABSENT

    @staticmethod
    def give(value: list) -> None:
        from matplotlib.font_manager import FontEntry, fontManager

        Fonts.learn()
        for name, fonts in Fonts.lists().items():
            fonts[:] = Fonts.at_import[name]
        for name, at, fields in value:
            getattr(fontManager, name).insert(at, FontEntry(**fields))
        fontManager._findfont_cached.cache_clear()


LIBRARIES.after_import.append(Fonts.learn)
carry_entries('colormaps of matplotlib', 'matplotlib.cm', '_colormaps', '_cmaps')
