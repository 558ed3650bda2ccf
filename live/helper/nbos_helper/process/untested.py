"""Names the libraries that a kernel uses and whose state no test covers, once after a move.

Such a library may keep state that no pickle contains. A library counts when the user's code imports
it or a variable holds one of its objects. `sys.modules` would also list every dependency.
"""

from __future__ import annotations

import ast
import itertools
import re
import sys
import types
from collections.abc import Iterable, Iterator
from typing import Any

from ..cell_names import READ_CHARACTERS, no_syntax_warnings
from ..kernel import HELPER
from ..library_tables import namespace_of
from ..namespace.units import is_output
from ..naming import is_users_module, type_name
from ..packages import PACKAGE_FOLDERS
from ..support import ABSENT, adapter
from ..tested_libraries import TESTED
from .module_variables import OwnModules

NOTE = (
    'this kernel now runs in a new process. Your variables were restored, but the internal state '
    'of these libraries is not tested and may have been reset: %s.'
)
KERNEL_LIBRARIES = frozenset(
    'IPython ipykernel debugpy matplotlib_inline autoreload storemagic'.split()
)
# Cell magics that run their body as Python in this process.
PYTHON_MAGICS = re.compile(r'\A(\s*%%(time|timeit|capture|prun)\b.*\n)+')
CONTAINERS = (list, tuple, set, frozenset)
# Limits of the search for objects inside one variable.
MOST_ITEMS = 16
MOST_DEPTH = 2


@adapter('untested')
class Untested:
    """Each set holds top-level import names."""

    used: set[str] = set()
    told: set[str] = set()
    # Named by an import statement that has not run yet, such as one inside a function.
    expected: set[str] = set()
    # Used in an earlier process of the kernel. This set is not saved.
    moved: set[str] = set()
    # The user's modules whose globals this process has searched.
    searched: set[str] = set()

    @staticmethod
    def take() -> tuple[list[str], ...] | None:
        value = tuple(map(sorted, (Untested.used, Untested.told, Untested.expected)))
        return value if any(value) else ABSENT

    @staticmethod
    def give(value: tuple[list[str], ...]) -> None:
        # An earlier version of the helper may have tested fewer libraries.
        Untested.used, Untested.told, Untested.expected = (set(each) - TESTED for each in value)
        Untested.moved = set(Untested.used)


def untested_libraries() -> list[str]:
    """The untested libraries that the kernel has used up to its last record, in any process."""
    return sorted(Untested.used)


def take_untested_notes() -> list[str]:
    """The note for the cell that begins, if the kernel has moved with a library not yet named."""
    names = Untested.moved - Untested.told
    if not names or not HELPER.is_watched:
        return []
    Untested.told |= names
    return [NOTE % ', '.join(sorted(names, key=str.lower))]


def expect_imports(code: str) -> None:
    """Remembers the packages that a cell imports anywhere in its text."""
    if 'import' not in code or len(code) > READ_CHARACTERS:
        return
    try:
        with no_syntax_warnings():
            tree = ast.parse(HELPER.shell.transform_cell(PYTHON_MAGICS.sub('', code)))
    except (SyntaxError, ValueError, RecursionError, MemoryError):
        return
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            Untested.expected |= untested_packages(each.name for each in node.names)
        elif isinstance(node, ast.ImportFrom) and node.level == 0:
            Untested.expected |= untested_packages([node.module])


def find_untested(units: list[dict]) -> None:
    """Updates the used libraries after a capture. Searches only the variables that changed."""
    user_ns = HELPER.shell.user_ns
    values = [user_ns.get(name) for unit in units for name in unit['names'] if not is_output(name)]
    for name, module in OwnModules.last_found().items():
        if name not in Untested.searched:
            Untested.searched.add(name)
            values += namespace_of(module).values()
    modules = {module for value in values for module in modules_of(value, MOST_DEPTH)}
    imported = {name for name in Untested.expected if name in sys.modules}
    Untested.expected -= imported
    found = untested_packages([*modules, *imported, *HELPER.shell.extension_manager.loaded])
    Untested.used.update(filter(is_third_party, found - Untested.used))


def modules_of(value: Any, depth: int) -> Iterator[Any]:
    """The modules that define a value and its first items. Calls no code of the value.

    The attributes of a library's object are not searched: they hold objects of its dependencies.
    """
    cls = type(value)
    if issubclass(cls, types.ModuleType):
        yield namespace_of(value).get('__name__')
    elif issubclass(cls, type):
        yield namespace_of(value).get('__module__')
    elif cls in (types.FunctionType, types.BuiltinFunctionType):
        yield value.__module__
    else:
        module = type_name(cls, '__module__')
        yield module
        for item in items_of(value, module) if depth > 0 else ():
            yield from modules_of(item, depth - 1)


def items_of(value: Any, module: str) -> list:
    if type(value) in CONTAINERS:
        items = value
    elif issubclass(type(value), dict):
        items = dict.values(value)
    else:
        items = namespace_of(value).values() if is_users_module(module) else ()
    return list(itertools.islice(items, MOST_ITEMS))


def untested_packages(modules: Iterable[Any]) -> set[str]:
    packages = {name.partition('.')[0] for name in modules if type(name) is str}
    # A private package such as `_duckdb` is the native part of another package.
    return {name for name in packages if name[:1] != '_'} - TESTED - KERNEL_LIBRARIES


def is_third_party(package: str) -> bool:
    names = namespace_of(sys.modules.get(package))
    # A namespace package has directories but no file.
    paths = [names['__file__']] if names.get('__file__') else names.get('__path__', ())
    return any(folder in str(path) for path in paths for folder in PACKAGE_FOLDERS)
