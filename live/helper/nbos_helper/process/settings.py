"""Ambient adapters: random generators, settings of the standard library, of IPython."""

import _csv
import logging
import os
import socket
import sys
import warnings

from ..kernel import HELPER
from ..support import ABSENT, adapter
from .attached import is_own_warning


@adapter('random')
class PythonRandom:
    @staticmethod
    def take():
        return sys.modules['random'].getstate() if 'random' in sys.modules else ABSENT

    @staticmethod
    def give(value):
        import random

        random.setstate(value)


@adapter('warnings')
class WarningFilters:
    """Filters for classes that no import finds are in attached.py."""

    @staticmethod
    def take():
        return [each for each in warnings.filters if not is_own_warning(each[2])]

    @staticmethod
    def give(value):
        own = [(at, each) for at, each in enumerate(warnings.filters)
               if is_own_warning(each[2])]
        warnings.filters[:] = value
        for at, each in own:
            warnings.filters.insert(at, each)
        warnings._filters_mutated() if hasattr(warnings, '_filters_mutated') else None


@adapter('logging')
class Logging:
    """Levels of all loggers. Their handlers are in attached.py; earlier states have some here."""

    @staticmethod
    def take():
        loggers = {
            name: Logging.state_of(each)
            for name, each in logging.root.manager.loggerDict.copy().items()
            if isinstance(each, logging.Logger)
            and (each.level != 0 or each.disabled or not each.propagate)}
        loggers[''] = Logging.state_of(logging.root)
        return {'loggers': loggers, 'disable': logging.root.manager.disable}

    @staticmethod
    def state_of(logger):
        return (logger.level, logger.disabled, logger.propagate, [])

    @staticmethod
    def handler_state(handler):
        """(kind, target, level, format, date format), None for one that cannot be carried."""
        formatter = handler.formatter
        if formatter is not None and type(formatter) is not logging.Formatter:
            return None
        shape = (formatter._fmt, formatter.datefmt) if formatter is not None else None
        if type(handler) is logging.FileHandler:
            return ('file', handler.baseFilename, handler.level, shape)
        if type(handler) is logging.StreamHandler:
            for name in ('stdout', 'stderr'):
                if handler.stream is getattr(sys, name):
                    return ('stream', name, handler.level, shape)
        return None

    @staticmethod
    def give(value):
        logging.disable(value['disable'])
        for name, state in value['loggers'].items():
            logger = logging.getLogger(name) if name else logging.root
            logger.setLevel(state[0])
            logger.disabled, logger.propagate = state[1], state[2]
            have = [Logging.handler_state(handler) for handler in logger.handlers]
            for handler in state[3]:
                if handler not in have:
                    logger.addHandler(Logging.handler_of(*handler))

    @staticmethod
    def handler_of(kind, target, level, shape):
        if kind == 'file':
            handler = logging.FileHandler(target, delay=True)
        else:
            handler = logging.StreamHandler(REAL_STREAMS[target])
        handler.setLevel(level)
        if shape is not None:
            handler.setFormatter(logging.Formatter(*shape))
        return handler


# While state is applied sys.stdout is a sink; handlers shall write to what it is otherwise.
REAL_STREAMS = {'stdout': sys.stdout, 'stderr': sys.stderr}


@adapter('native-limits')
class NativeLimits:
    """Limits that Python keeps in C, where no comparison of a module's variables finds them."""

    # name → (getter, setter)
    ACCESSORS: dict = {
        'recursion': (sys.getrecursionlimit, sys.setrecursionlimit),
        'csv-field': (_csv.field_size_limit, _csv.field_size_limit),
        'socket-timeout': (socket.getdefaulttimeout, socket.setdefaulttimeout),
    }
    if hasattr(sys, 'get_int_max_str_digits'):
        ACCESSORS['int-digits'] = (sys.get_int_max_str_digits, sys.set_int_max_str_digits)

    @staticmethod
    def take() -> dict:
        return {name: read() for name, (read, _) in NativeLimits.ACCESSORS.items()}

    @staticmethod
    def give(value: dict) -> None:
        for name, (_, write) in NativeLimits.ACCESSORS.items():
            if name in value:
                write(value[name])


@adapter('umask')
class Umask:
    # Reading the mask sets it for a moment. With the last value, other threads see no change.
    last = 0o077

    @staticmethod
    def take() -> int:
        Umask.last = os.umask(Umask.last)
        os.umask(Umask.last)
        return Umask.last

    @staticmethod
    def give(value: int) -> None:
        os.umask(value)
        Umask.last = value


@adapter('decimal')
class DecimalContext:
    """Precision and the like of `decimal`, as cells see them."""

    names = ('prec', 'rounding', 'Emin', 'Emax', 'capitals', 'clamp')

    @staticmethod
    def take():
        if 'decimal' not in sys.modules:
            return ABSENT
        context = sys.modules['decimal'].getcontext()
        signals = [{signal.__name__: bool(value) for signal, value in table.items()}
                   for table in (context.traps, context.flags)]
        return [{name: getattr(context, name) for name in DecimalContext.names}, *signals]

    @staticmethod
    def give(value):
        import decimal

        context = decimal.getcontext()
        for name, each in value[0].items():
            setattr(context, name, each)
        for table, signals in zip((context.traps, context.flags), value[1:]):
            for name, each in signals.items():
                table[getattr(decimal, name)] = each


@adapter('autoreload')
class Autoreload:
    """The mode of %autoreload, once its extension is loaded."""

    @staticmethod
    def magics():
        return HELPER.shell.magics_manager.registry.get('AutoreloadMagics')

    @staticmethod
    def reloader():
        return getattr(Autoreload.magics(), '_reloader', None)

    @staticmethod
    def is_on() -> bool:
        return getattr(Autoreload.reloader(), 'enabled', False)

    @staticmethod
    def take():
        reloader = Autoreload.reloader()
        return ABSENT if reloader is None else (reloader.enabled, reloader.check_all)

    @staticmethod
    def give(value):
        reloader = Autoreload.reloader()
        if reloader is not None:
            reloader.enabled, reloader.check_all = value


SHELL_OPTIONS = ('ast_node_interactivity', 'automagic', 'autocall', 'call_pdb')


@adapter('shell')
class ShellSettings:
    """Options of IPython that cells set with magics."""

    @staticmethod
    def take():
        shell = HELPER.shell
        values = {name: getattr(shell, name) for name in SHELL_OPTIONS}
        values['xmode'] = shell.InteractiveTB.mode
        formatter = shell.display_formatter.formatters['text/plain']
        values['precision'], values['pprint'] = formatter.float_precision, formatter.pprint
        return values

    @staticmethod
    def give(value):
        shell = HELPER.shell
        for name in SHELL_OPTIONS:
            # States of earlier helpers have fewer.
            setattr(shell, name, value.get(name, getattr(shell, name)))
        shell.InteractiveTB.set_mode(mode=value['xmode'])
        formatter = shell.display_formatter.formatters['text/plain']
        formatter.float_precision = value['precision']
        formatter.pprint = value.get('pprint', formatter.pprint)


@adapter('futures')
class Futures:
    """`from __future__ import annotations` holds for all later cells."""

    @staticmethod
    def take() -> int:
        return HELPER.shell.compile.flags

    @staticmethod
    def give(value: int) -> None:
        HELPER.shell.compile.flags = value


@adapter('folders')
class Folders:
    """Where `%cd -` and `%popd` lead."""

    @staticmethod
    def take():
        return list(HELPER.shell.history_manager.dir_hist), list(HELPER.shell.dir_stack)

    @staticmethod
    def give(value):
        HELPER.shell.history_manager.dir_hist[:], HELPER.shell.dir_stack[:] = value
