"""The untested libraries that a kernel uses, and the variables that may not be saved whole.

A library counts when the user's code imports it or a variable holds one of its objects.
`sys.modules` would also list every dependency.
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
from ..lazy_imports import LAZY_IMPORT, read_lazy_import
from ..library_tables import namespace_of
from ..loss import Loss
from ..namespace.units import is_output
from ..naming import class_name, full_name, is_of_package, is_users_module, type_name
from ..support import ABSENT, adapter
from ..tested_libraries import TESTED
from .ambient import AMBIENT
from .module_variables import OwnModules
from .own_modules import OWN_VALUES, OwnValues, variable_name
from .recorded import REGISTRY

OPAQUE = "its library's own code saves it, and is not tested"
# The state of ipywidgets is its widgets, for which shell/pins.py has a rule.
KERNEL_LIBRARIES = frozenset(
    'IPython ipykernel ipywidgets debugpy matplotlib_inline autoreload storemagic'.split()
)
# Cell magics that run their body as Python in this process.
PYTHON_MAGICS = re.compile(r'\A(\s*%%(time|timeit|capture|prun)\b.*\n)+')
CONTAINERS = (list, tuple, set, frozenset)
# Limits of the search for objects inside one variable.
MOST_ITEMS = 16
MOST_DEPTH = 2


@adapter('untested')
class Untested:
    """A package is given by its top-level import name."""

    used: set[str] = set()
    # The used ones that a cell can have called, and has not only imported.
    called: set[str] = set()
    # The modules of import statements that have not succeeded yet, such as one inside a function.
    # Whole module names are kept, since a failed `import google.colab` leaves protobuf's `google`.
    expected: set[str] = set()
    # The user's modules whose globals this process has searched.
    searched: set[str] = set()
    # A name that an import statement of a cell binds → the packages that it can stand for.
    aliases: dict[str, set[str]] = {}

    @staticmethod
    def take() -> tuple | None:
        idle = dict.fromkeys(sorted(Untested.used - Untested.called))
        value = sorted(Untested.used), idle, sorted(Untested.expected)
        return value if any(value) else ABSENT

    @staticmethod
    def give(value: tuple) -> None:
        # An earlier version of the helper may have tested fewer libraries.
        Untested.used, idle, Untested.expected = (set(each) - TESTED for each in value)
        # Up to release 0.9.0 the middle element is a list with another meaning.
        Untested.called = Untested.used - (idle if type(value[1]) is dict else set())


def used_or_expected() -> set[str]:
    return Untested.used | untested_packages(Untested.expected)


@adapter('caveats')
class Caveats:
    """({variable: its opaque classes}, a list that is no longer used)"""

    @staticmethod
    def take() -> tuple[dict[str, list], list] | None:
        opaque = {name: sorted(classes) for name, classes in REGISTRY.opaque.items()}
        return (opaque, []) if opaque or AMBIENT.values.get('caveats') else ABSENT

    @staticmethod
    def give(value: tuple[dict[str, list], list]) -> None:
        REGISTRY.opaque = {name: set(classes) for name, classes in value[0].items()}


def opaque_variables() -> dict[str, str]:
    """Name → class. The dependencies of a tested library are tested with it."""
    found = {name: [cls for package, cls in sorted(classes) if package in Untested.used]
             for name, classes in sorted(REGISTRY.opaque.items()) if not is_output(name)}
    return {name: classes[0] for name, classes in found.items() if classes}


def opaque_in_modules() -> list[Loss]:
    """The variables of the user's modules that hold an object of such a library."""
    packages = Untested.used.intersection(package for package, _ in REGISTRY.opaque[OWN_VALUES])
    return [Loss('opaque', variable_name(key), class_name(type(value)))
            for key, value in OwnValues.take().items()
            if packages & untested_packages(modules_of(value, MOST_DEPTH))]


def untested_libraries() -> list[str]:
    """The untested libraries that the kernel has used up to its last record, in any process."""
    return sorted(Untested.used)


def opaque_losses(with_waiting: bool = False) -> list[Loss]:
    """The newly loaded variables that may be incomplete."""
    records = list(filter(None, map(REGISTRY.units.get, REGISTRY.newly_loaded)))
    records += [each for each in REGISTRY.unloaded() if with_waiting and each.is_waiting]
    loaded = {name for record in records for _, name in record.roots}
    return [each for name, cls in opaque_variables().items() if name in loaded
            for each in name == OWN_VALUES and opaque_in_modules() or [Loss('opaque', name, cls)]]


def parsed(code: str) -> ast.Module | None:
    if len(code) > READ_CHARACTERS:
        return None
    try:
        with no_syntax_warnings():
            return ast.parse(HELPER.shell.transform_cell(PYTHON_MAGICS.sub('', code)))
    except (SyntaxError, ValueError, RecursionError, MemoryError):
        return None


def expect_imports(code: str) -> None:
    """Remembers the packages that a cell imports anywhere in its text."""
    tree = parsed(code) if 'import' in code else None
    for node in ast.walk(tree) if tree else ():
        is_absolute = isinstance(node, ast.ImportFrom) and node.level == 0
        for each in node.names if is_absolute or isinstance(node, ast.Import) else ():
            module = node.module if is_absolute else each.name
            if packages := untested_packages([module]):
                Untested.expected.add(module)
                name = each.asname or each.name.partition('.')[0]
                Untested.aliases.setdefault(name, set()).update(packages)


def note_calls(code: str, names: frozenset[str] | None) -> None:
    """Finds the packages that a cell which has run can have called. `names`: those it has used."""
    if not used_or_expected() - Untested.called:
        return
    tree = parsed(code) if 'import' in code else None
    if tree is not None and names is not None:
        others = [each for each in tree.body if not isinstance(each, (ast.Import, ast.ImportFrom))]
        words = set(re.findall(r'\w+', ast.unparse(ast.Module(others, []))))
        names -= set(re.findall(r'\w+', code)) - words
    if names is None:
        Untested.called |= used_or_expected()
        return
    user_ns = HELPER.shell.user_ns
    Untested.called |= untested_packages(
        module for name in names if name in user_ns
        for module in modules_of(user_ns[name], MOST_DEPTH))
    Untested.called.update(*(Untested.aliases.get(name, ()) for name in names))


def find_untested(units: list[dict]) -> None:
    """Updates the used libraries after a capture. Searches only the variables that changed."""
    user_ns = HELPER.shell.user_ns
    values = [user_ns.get(name) for unit in units for name in unit['names'] if not is_output(name)]
    in_modules = []
    for name, module in OwnModules.last_found().items():
        if name not in Untested.searched:
            Untested.searched.add(name)
            in_modules += namespace_of(module).values()
    lazy = [each for each in values + in_modules if type(each) is LAZY_IMPORT]
    Untested.expected |= untested_packages(read_lazy_import(each).module for each in lazy)
    imported = {name for name in Untested.expected if name in sys.modules}
    Untested.expected -= imported
    # The user's modules and IPython's extensions call libraries without a cell's naming them.
    called = packages_of(in_modules) | untested_packages(HELPER.shell.extension_manager.loaded)
    found = packages_of(values) | untested_packages(imported) | called
    # So does a tested library that returns an object of another one.
    called |= packages_of(each for each in values
                          if packages_of([each]) - Untested.called and not is_as_imported(each))
    Untested.used.update(filter(is_of_package, found - Untested.used))
    Untested.called |= called


def packages_of(values: Iterable[Any]) -> set[str]:
    return untested_packages(each for value in values for each in modules_of(value, MOST_DEPTH))


def is_as_imported(value: Any) -> bool:
    """Whether an import statement can have given this value to a variable."""
    if issubclass(type(value), (types.ModuleType, type, types.FunctionType,
                                types.BuiltinFunctionType)):
        return True
    module = type_name(type(value), '__module__')
    homes = [namespace_of(sys.modules.get(name)) for name in (module, module.partition('.')[0])]
    return any(id(value) in map(id, list(home.values())) for home in homes)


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
    elif full_name(type(value)) == 'builtins.frozendict':
        items = value.values()
    else:
        items = namespace_of(value).values() if is_users_module(module) else ()
    return list(itertools.islice(items, MOST_ITEMS))


def untested_packages(modules: Iterable[Any]) -> set[str]:
    packages = {name.partition('.')[0] for name in modules if type(name) is str}
    # A private package such as `_duckdb` is the native part of another package.
    return {name for name in packages if name[:1] != '_'} - TESTED - KERNEL_LIBRARIES
