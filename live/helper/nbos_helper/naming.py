"""What types and modules are called, and whether an import leads to a thing."""

import contextlib
import importlib
import os
import sys
import types

from .class_making import BY_NAME_ONLY
from .import_watch import is_initializing
from .packages import PACKAGE_FOLDERS

# Of the standard library.
INSTALLED = os.path.dirname(os.__file__)
# name → (id of the module, whether a cell made it)
MADE_BY_HAND = {}
# id → (module, name) of a library's object of settings, or of a class that its own name does not
# lead to, because a factory made it. library_tables.py finds both.
EXPORTS: dict[int, tuple[str, str]] = {}
# package → id → the name in its `__all__`
PUBLIC_NAMES: dict[str, dict[int, str]] = {}
# The name of the package `wire` in pickles. It is in sys.modules only during a capture.
WIRE_MODULE = '_nbos_state'


def modules_stamp() -> tuple[int, bool]:
    """Changes with each import. A mere count would confuse one import with a capture's module."""
    return len(sys.modules), WIRE_MODULE in sys.modules


def type_name(cls, attribute='__qualname__'):
    """A name of a class, whatever its metaclass does when asked."""
    try:
        name = type.__getattribute__(cls, attribute)
    except AttributeError:
        # A class that C code has made may have no module.
        name = None
    return name if isinstance(name, str) else ''


def full_name(cls):
    return f'{type_name(cls, "__module__")}.{type_name(cls)}'


def share_freely(pickler, obj):
    pickler.run.frozen.add(id(obj))
    return NotImplemented


def is_importable(obj):
    """Whether the name that a class or function gives for itself leads to it, outside __main__."""
    module = getattr(obj, '__module__', None)
    # With functools.wraps a function of the notebook has the name of another.
    if module in BY_NAME_ONLY or is_of_notebook(obj):
        return False
    found = sys.modules.get(module) or part_of_package(module)
    if found is None or is_made_by_hand(found):
        return False
    for part in obj.__qualname__.split('.'):
        found = getattr(found, part, None)
    return found is obj


def is_of_notebook(obj):
    return type(obj) is types.FunctionType and obj.__globals__.get('__name__') == '__main__'


def is_replaced(function):
    """Whether a cell has put a function of its own where a library has this one."""
    found = sys.modules.get(function.__module__)
    for part in function.__qualname__.split('.'):
        found = getattr(found, part, None)
    return is_of_notebook(found)


def part_of_package(module):
    """A module that nobody has imported yet, of a package that is there: numpy.rec for one."""
    if not isinstance(module, str) or module.rpartition('.')[0] not in sys.modules:
        return None
    with contextlib.suppress(Exception):
        return importlib.import_module(module)
    return None


def is_made_by_hand(module):
    """Whether a cell made a module, and no import finds it in another process."""
    name = getattr(module, '__name__', None)
    if not isinstance(name, str) or '.' in name or name == '__main__':
        return False
    if MADE_BY_HAND.get(name, (None,))[0] != id(module):
        MADE_BY_HAND[name] = (id(module), not can_be_found(name, module))
    return MADE_BY_HAND[name][1]


def can_be_found(name, module):
    if getattr(module, '__spec__', None) is None:
        # Cython keeps types that all its modules share in one of no file.
        return 'cython' in name
    file = getattr(module, '__file__', None)
    if not isinstance(file, str) or is_installed(file):
        return True
    # `importlib.util.find_spec` would answer with the spec of the loaded module.
    return sys.modules.get(name) is module and any(
        finder.find_spec(name, None, None) is not None
        for finder in list(sys.meta_path) if hasattr(finder, 'find_spec'))


def is_listed_module(module: types.ModuleType) -> bool:
    """Whether an import gives this module, or its successor: transformers replaces itself."""
    listed = sys.modules.get(module.__name__)
    files = [getattr(each, '__dict__', {}).get('__file__') for each in (module, listed)]
    return listed is module or (
        type(listed) is type(module) and type(module) is not types.ModuleType
        and isinstance(files[0], str) and files[0] == files[1])


def is_installed(file):
    return file.startswith(INSTALLED) or any(folder in file for folder in PACKAGE_FOLDERS)


def is_of_package(name: str) -> bool:
    """Whether a loaded module is installed, and not part of the standard library."""
    names = module_names(sys.modules.get(name) or sys.modules.get(name.partition('.')[0]))
    # A namespace package has directories but no file.
    paths = [names['__file__']] if names.get('__file__') else names.get('__path__', ())
    return any(folder in str(path) for path in paths for folder in PACKAGE_FOLDERS)


def is_of_library(cls: type) -> bool:
    """Whether a class comes from an installed package, and not from the notebook or beside it."""
    return not is_users_module(type_name(cls, '__module__'))


def is_users_module(name: object) -> bool:
    """A module that a library generates inside its package, as PyG does, is the library's."""
    if name in ('__main__', '__mp_main__'):
        return True
    file = module_names(sys.modules.get(name)).get('__file__')
    if not isinstance(file, str) or is_installed(file):
        return False
    package = module_names(sys.modules.get(str(name).partition('.')[0])).get('__file__')
    return not (isinstance(package, str) and is_installed(package))


def place_in_library(name: str, value: object) -> 'tuple[str, str] | None':
    """(module, name) of a library's own object that the variable `name` holds; None for others."""
    return place_beside_class(name, value) or place_of_export(value)


def place_of_export(value: object) -> 'tuple[str, str] | None':
    place = EXPORTS.get(id(value))
    is_there = place and module_names(sys.modules.get(place[0])).get(place[1]) is value
    return place if is_there else None


def place_beside_class(name: str, value: object) -> 'tuple[str, str] | None':
    """Finds an object that the module or package of its class exports."""
    defined = type_name(type(value), '__module__')
    if defined in BY_NAME_ONLY or defined == 'builtins':
        return None
    for module in (defined.partition('.')[0], defined):
        if getattr(sys.modules.get(module), '__dict__', {}).get(name) is value:
            return module, name
    # After `from package import a as b`, only the package's list of exports has the name.
    package = defined.partition('.')[0]
    table = module_names(sys.modules.get(package))
    if package not in PUBLIC_NAMES and type(table.get('__all__')) in (list, tuple):
        PUBLIC_NAMES[package] = {id(table.get(each)): each for each in table['__all__']}
    public = PUBLIC_NAMES.get(package, {}).get(id(value))
    return (package, public) if public and table.get(public) is value else None


def is_plain(value):
    """Whether a setting is data, with no object of the user in it."""
    if isinstance(value, (list, tuple)):
        return all(is_plain(each) for each in value)
    if isinstance(value, dict):
        return all(is_plain(each) for each in value.values())
    return value is None or isinstance(value, (bool, int, float, str, bytes))


def module_names(module: object) -> dict:
    """A module's namespace. Reading an attribute, even `__dict__`, would import a lazy module."""
    try:
        return object.__getattribute__(module, '__dict__')
    except Exception:
        return {}


def is_lazy(module: object) -> bool:
    """Whether a module of `importlib.util.LazyLoader` still waits for its first use."""
    return type(module) is not types.ModuleType and (
        type_name(type(module), '__module__') == 'importlib.util')


def loaded(name):
    """A module that the user has loaded, None when not or when it is half loaded."""
    module = sys.modules.get(name)
    if module is None or is_lazy(module):
        return None
    return None if is_initializing(module_names(module)) else module


def the_shell():
    """IPython's shell, or None outside IPython."""
    return sys.modules['IPython'].get_ipython() if 'IPython' in sys.modules else None


def class_name(cls: type) -> str:
    """The name by which users know a class: `keras.Sequential`, without its inner modules."""
    package = type_name(cls, '__module__').partition('.')[0]
    name = type_name(cls, '__name__')
    # A private package such as `_duckdb` is the native part of the package that exports the class.
    if module_names(sys.modules.get(package.lstrip('_'))).get(name) is cls:
        package = package.lstrip('_')
    return name if package in ('builtins', '__main__', '') else f'{package}.{name}'
