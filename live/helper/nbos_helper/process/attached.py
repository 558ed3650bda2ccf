"""Values that cells put into libraries and into IPython, where no variable leads.

Each place has a name, under which its values are a root of the state like a variable: what they
share with variables stays shared.
"""

import ast
import contextlib
import functools
import inspect
import io
import logging
import os
import sys
import types
import warnings
from collections import OrderedDict
from collections.abc import Mapping
from typing import Any

from ..class_making import BY_NAME_ONLY
from ..kernel import HELPER
from ..library_tables import namespace_of
from ..namespace.units import LAST_ERROR
from ..naming import is_importable, is_made_by_hand, is_plain, type_name
from ..problems import MAY_LOSE_SETTINGS, Problems, loading_of, losing, restoring, saving
from ..support import ON_TAKEOVER, PLACES, UNWATCHED_MODULES, place
from .known_calls import only_looks
from .module_variables import IMPORTED, is_saved_with_module
from .portable import library_of, module_of, package_of_library, portable
from .repeated_imports import is_unavailable
from ..wire import ORIGINALS, Absent, Placeholder

MOST_TARGETS = 200
UNREACHED = 'the value that a cell assigned to `%s` is not restored in this process'


def remember_before():
    """What is there before the first cell is none of the user's."""
    Formatters.before = Formatters.take()
    LogHandlers.before = {id(each): each for _, logger in all_loggers() for each in logger.handlers}


def attached_values():
    """name → what the user has put there, of places that have something."""
    found = {}
    for name, each in PLACES.items():
        with saving(name):
            value = each.take()
            if value:
                found[name] = value
    return found


def attach(name, value):
    """Puts values back. Where a value could not be saved, the library keeps its own."""
    if isinstance(value, dict):
        with restoring(name), loading_of(name):
            PLACES[name].give({k: v for k, v in value.items() if type(v) is not Placeholder})


@place('display formatters')
class Formatters:
    """(type of content, which of its tables, type of object) → function."""

    tables = ('singleton_printers', 'type_printers', 'deferred_printers')
    before = {}

    @staticmethod
    def take():
        before, found = Formatters.before, {}
        for mime, formatter in HELPER.shell.display_formatter.formatters.items():
            for table in Formatters.tables:
                # A table is made when it is first asked for, and then looks for NumPy.
                for key, function in formatter._trait_values.get(table, {}).items():
                    place = (mime, table, key)
                    if before.get(place) is not function and not is_kernels(function):
                        found[place] = function
        return found

    @staticmethod
    def give(value):
        for (mime, table, key), function in value.items():
            formatter = HELPER.shell.display_formatter.formatters.get(mime)
            if formatter is not None:
                getattr(formatter, table)[key] = function


def is_kernels(function):
    """Whether IPython has put it there, for the figures of matplotlib."""
    module = getattr(getattr(function, 'func', function), '__module__', None) or ''
    return module.partition('.')[0] in ('IPython', 'matplotlib_inline')


@place('magics')
class Magics:
    """(kind, name) → function of the notebook."""

    # All magics, at the last look that found none of the notebook.
    foreign = {}

    @staticmethod
    def take():
        tables = HELPER.shell.magics_manager.magics
        if tables == Magics.foreign:
            return {}
        found = {
            (kind, name): function
            for kind, magics in tables.items()
            for name, function in magics.items()
            if getattr(function, '__module__', '') in BY_NAME_ONLY
            and not hasattr(function, '__self__') and callable(function)
        }
        Magics.foreign = {} if found else {kind: dict(each) for kind, each in tables.items()}
        return found

    @staticmethod
    def give(value):
        for (kind, name), function in value.items():
            HELPER.shell.magics_manager.register_function(function, kind, name)


def all_loggers():
    loggers = [('', logging.root), *logging.root.manager.loggerDict.items()]
    return [(name, each) for name, each in loggers if isinstance(each, logging.Logger)]


@place('log handlers')
class LogHandlers:
    """name of a logger → its handlers, but for those of the kernel."""

    # id -> handler, of the kernel's own
    before = {}
    # Once there were some, none are told of too.
    had = False

    @staticmethod
    def of(logger):
        return [each for each in logger.handlers if id(each) not in LogHandlers.before]

    @staticmethod
    def take():
        found = {name: LogHandlers.of(logger) for name, logger in all_loggers() if logger.handlers}
        found = {name: handlers for name, handlers in found.items() if handlers}
        LogHandlers.had |= bool(found)
        return {'': [], **found} if LogHandlers.had else {}

    @staticmethod
    def give(value):
        LogHandlers.had = True
        for _, logger in all_loggers():
            for handler in LogHandlers.of(logger):
                logger.removeHandler(handler)
        for name, handlers in value.items():
            logger = logging.getLogger(name) if name else logging.root
            for handler in handlers:
                if isinstance(handler, logging.Handler):
                    logger.addHandler(handler)

    @staticmethod
    def resume_files() -> None:
        """Call after an import that may have emptied the handlers' files, or closed them."""
        for handlers in LogHandlers.take().values():
            for each in handlers:
                if isinstance(each, logging.FileHandler) and each.stream is None:
                    vars(each).update(mode='a', _closed=False)
                elif isinstance(each, logging.FileHandler) and each.stream.seekable():
                    each.stream.seek(0, os.SEEK_END)

    @staticmethod
    def recognise_files() -> None:
        """A `WatchedFileHandler` reopens a file whose device number differs, as on another host."""
        for handlers in LogHandlers.take().values():
            for each in handlers:
                stream = vars(each).get('stream')
                if 'ino' in vars(each) and isinstance(stream, io.IOBase) and not stream.closed:
                    status = os.fstat(stream.fileno())
                    vars(each).update(dev=status.st_dev, ino=status.st_ino)


ON_TAKEOVER.append(LogHandlers.recognise_files)


@place(LAST_ERROR)
class LastError:
    """`sys.last_value` of the last cell that failed; its frames have no variables."""

    @staticmethod
    def take():
        error = getattr(sys, 'last_value', None)
        if error is None:
            return {}
        return {'value': error if LastError.is_alone(error) else None}

    @staticmethod
    def is_alone(error):
        """What else an error may hold would join names and keep the kernel where it is."""
        if error is None:
            return True
        return is_plain(error.args) and not vars(error) and all(
            map(LastError.is_alone, (error.__cause__, error.__context__)))

    @staticmethod
    def give(value):
        error = value.get('value')
        kind, trace = (None, None) if error is None else (type(error), error.__traceback__)
        sys.last_type, sys.last_value, sys.last_traceback = kind, error, trace


def is_own_warning(cls: type) -> bool:
    return cls.__module__ in BY_NAME_ONLY or '<locals>' in cls.__qualname__


@place('warning filters')
class OwnWarningFilters:
    """place → filter for a class of warnings that the notebook has made."""

    had = False

    @staticmethod
    def take():
        found = {at: each for at, each in enumerate(warnings.filters)
                 if is_own_warning(each[2])}
        OwnWarningFilters.had |= bool(found)
        return {'': None, **found} if OwnWarningFilters.had else {}

    @staticmethod
    def give(value):
        for each in OwnWarningFilters.take().values():
            if each is not None:
                warnings.filters.remove(each)
        for at, each in value.items():
            if each is not None:
                warnings.filters.insert(at, each)
        OwnWarningFilters.had = True


@place('log filters')
class LogFilters:
    """name of a logger → its filters."""

    had = False

    @staticmethod
    def take():
        found = {name: list(logger.filters) for name, logger in all_loggers() if logger.filters}
        LogFilters.had |= bool(found)
        return {'': list(logging.root.filters), **found} if LogFilters.had else {}

    @staticmethod
    def give(value):
        LogFilters.had = True
        for name in {*value, *(name for name, _ in all_loggers())}:
            logger = logging.getLogger(name) if name else logging.root
            logger.filters[:] = value.get(name, ())


@place('import hooks')
class ImportHooks:
    """(whether it comes before those of Python, its place among the user's) → finder."""

    @staticmethod
    def take():
        finders, found = list(sys.meta_path), {}
        for at, finder in enumerate(finders):
            cls = finder if isinstance(finder, type) else type(finder)
            if type_name(cls, '__module__') in BY_NAME_ONLY:
                found[at == len(found), len(found)] = finder
        return found

    @staticmethod
    def give(value):
        for old in ImportHooks.take().values():
            sys.meta_path.remove(old)
        first = [finder for (is_first, _), finder in value.items() if is_first]
        sys.meta_path[:0] = first
        sys.meta_path.extend(finder for (is_first, _), finder in value.items() if not is_first)


@place('values set in modules')
class ModuleValues:
    """(text of its owner, kind of access, name or key) → value."""

    targets = {}
    # The values for modules that this process could not import. A later attempt may succeed.
    unplaced: dict[tuple, object] = {}

    @staticmethod
    def take():
        ModuleValues.unplaced = {target: each for target, each in ModuleValues.unplaced.items()
                                 if module_of(target[0]) not in sys.modules}
        found = dict(ModuleValues.unplaced)
        for target, code in list(ModuleValues.targets.items()):
            if is_saved_with_module(target[0]):
                del ModuleValues.targets[target]
                continue
            if code is None:
                # Only the name is saved, for the note of the next process.
                found[target] = None
                continue
            try:
                owner = eval(code, HELPER.shell.user_ns)
                try:
                    value = ModuleValues.read(owner, *target[1:])
                    if not is_of_kernel(value):
                        found[target] = value
                except (AttributeError, LookupError):
                    # Taken away, or a function of the user will set it later.
                    found[target] = Absent
            except Exception:
                # The owner no longer exists, so neither does the value.
                del ModuleValues.targets[target]
        return found

    @staticmethod
    def read(owner, kind, key):
        if kind == '[]':
            # Read the stored value: a subclass may convert it on reading, as ACT2FN does.
            stores_plainly = getattr(type(owner), '__setitem__', None) in PLAIN_SETTERS
            return dict.get(owner, key, Absent) if stores_plainly else owner[key]
        # `getattr` would bind a class's function, refill a deleted cached property, or call the
        # `__getattr__` of the user's module.
        is_stored = (
            isinstance(owner, type)
            or type(inspect.getattr_static(owner, key, None)) is functools.cached_property
            or type(owner) is types.ModuleType and owner.__name__ in IMPORTED)
        return vars(owner)[key] if is_stored else getattr(owner, key)

    @staticmethod
    def give(value):
        missing = set(filter(is_unavailable, dict.fromkeys(module_of(each[0]) for each in value)))
        ModuleValues.unplaced = {}
        for target, each in value.items():
            text, kind, key = target
            if module_of(text) in missing:
                ModuleValues.unplaced[target] = each
                continue
            if not only_looks(ast.parse(text)):
                Problems.at_risk.add(UNREACHED % (key,))
                Problems.others.setdefault(UNREACHED % (key,), 'only a call leads to its owner')
                continue
            with restoring('values set in modules', str(key)):
                ModuleValues.targets[target] = compile(text, '<nbos>', 'eval')
                owner = eval(text, HELPER.shell.user_ns)
                # If the owner refuses the change, it has refused the cell's statement too.
                with contextlib.suppress(AttributeError, TypeError, LookupError):
                    ModuleValues.write(owner, kind, key, each)

    @staticmethod
    def write(owner: Any, kind: str, key: Any, value: object) -> None:
        if value is Absent:
            owner.pop(key, None) if kind == '[]' else delattr(owner, key)
        elif kind == '[]':
            owner[key] = value
        else:
            before = namespace_of(owner).get(key)
            if isinstance(before, FUNCTIONS) and is_importable(before):
                ORIGINALS.setdefault((before.__module__, before.__qualname__), before)
            setattr(owner, key, value)


def is_of_kernel(value):
    """Whether IPython has put its own back, as it does with `sys.excepthook` after each cell."""
    owner = type(getattr(value, '__self__', value))
    return type_name(owner, '__module__').partition('.')[0] in ('IPython', 'ipykernel', 'traitlets')


FUNCTIONS = (types.FunctionType, types.BuiltinFunctionType)
PLAIN_SETTERS = (dict.__setitem__, OrderedDict.__setitem__)
# Carried by adapters, or a process's own.
OWN_PACKAGES = frozenset(('os', 'nbos'))
OWN_VALUES = frozenset('path modules meta_path stdin stdout stderr rcParams'.split())


def watch_target(target, names: 'Mapping | None' = None):
    """From now on the value of `module.name = …` or `module.name['key'] = …` is carried."""
    if not isinstance(target, (ast.Attribute, ast.Subscript)):
        return
    # These two errors come from a key that is no literal.
    with losing(MAY_LOSE_SETTINGS), contextlib.suppress(SyntaxError, ValueError):
        if isinstance(target, ast.Subscript) and is_call_of('vars', target.value):
            name = ast.literal_eval(portable(target.slice, names))
            target = ast.Attribute(target.value.args[0], name)
        library = library_of(target, names)
        if library is None or package_of_library(library) in OWN_PACKAGES | UNWATCHED_MODULES:
            return
        kind, key = '.', getattr(target, 'attr', None)
        if isinstance(target, ast.Subscript):
            try:
                kind, key = '[]', ast.literal_eval(portable(target.slice, names))
            except (SyntaxError, ValueError):
                # A part of a list, or a key that only the process knows: all of it.
                watch_target(target.value, names)
                return
        attributes = [getattr(node, 'attr', '') for node in ast.walk(target)]
        if OWN_VALUES.isdisjoint(attributes) or is_made_by_hand(sys.modules.get(key)):
            watch(portable(target.value, names), kind, key)


def is_call_of(name: str, node: ast.AST) -> bool:
    return isinstance(node, ast.Call) and getattr(node.func, 'id', '') == name


def watch_changes(text, now, before):
    """The same for all attributes of an owner that differ from those of before."""
    for key in [key for key, value in now.items() if value is not before.get(key, Absent)]:
        watch(text, '.', key)


def watch(text, kind, key):
    if len(ModuleValues.targets) < MOST_TARGETS:
        code = compile(text, '<nbos>', 'eval') if only_looks(ast.parse(text)) else None
        ModuleValues.targets[text, kind, key] = code
