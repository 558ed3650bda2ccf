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
from ..namespace.units import is_output
from ..naming import class_name, full_name, is_of_package, is_users_module, type_name
from ..support import ABSENT, adapter
from ..tested_libraries import TESTED
from .ambient import AMBIENT
from .module_variables import OwnModules
from .own_modules import OWN_VALUES, OwnValues, variable_name
from .recorded import REGISTRY
from .world import listed

OPAQUE = "its library's own code saves it, and is not tested"
NOTE = (
    'this kernel has a new process. The code that saved %s belongs to an untested library, and may '
    'have left something out.'
)
WITHOUT_GRAPH = (
    'this kernel has a new process. The values in %s are restored without their autograd graph, so '
    'backward() through them raises an error.'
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
    # Named by an import statement that has not run yet, such as one inside a function.
    expected: set[str] = set()
    # The user's modules whose globals this process has searched.
    searched: set[str] = set()

    @staticmethod
    def take() -> tuple[list[str], ...] | None:
        # The middle element is unused, but release 0.4.0 expects three elements.
        value = tuple(map(sorted, (Untested.used, (), Untested.expected)))
        return value if any(value) else ABSENT

    @staticmethod
    def give(value: tuple[list[str], ...]) -> None:
        # An earlier version of the helper may have tested fewer libraries.
        Untested.used, _, Untested.expected = (set(each) - TESTED for each in value)


@adapter('caveats')
class Caveats:
    """({variable: its opaque classes}, the variables with autograd graphs)"""

    with_graphs: list[str] = []

    @staticmethod
    def take() -> tuple[dict[str, list], list[str]] | None:
        opaque = {name: sorted(classes) for name, classes in REGISTRY.opaque.items()}
        is_needed = opaque or Caveats.with_graphs or AMBIENT.values.get('caveats')
        return (opaque, Caveats.with_graphs) if is_needed else ABSENT

    @staticmethod
    def give(value: tuple[dict[str, list], list[str]]) -> None:
        REGISTRY.opaque = {name: set(classes) for name, classes in value[0].items()}
        Caveats.with_graphs = value[1]


def opaque_variables() -> dict[str, str]:
    """Name → class. The dependencies of a tested library are tested with it."""
    found = {name: [cls for package, cls in sorted(classes) if package in Untested.used]
             for name, classes in sorted(REGISTRY.opaque.items()) if not is_output(name)}
    return {name: classes[0] for name, classes in found.items() if classes}


def opaque_in_modules() -> list[str]:
    """The variables of the user's modules that hold an object of such a library."""
    packages = Untested.used.intersection(package for package, _ in REGISTRY.opaque[OWN_VALUES])
    return [f'`{variable_name(key)}` ({class_name(type(value))})'
            for key, value in OwnValues.take().items()
            if packages & untested_packages(modules_of(value, MOST_DEPTH))]


def untested_libraries() -> list[str]:
    """The untested libraries that the kernel has used up to its last record, in any process."""
    return sorted(Untested.used)


def take_caveat_notes(with_waiting: bool = False) -> list[str]:
    """Returns notes for the starting cell about newly loaded variables that may be incomplete."""
    records = list(filter(None, map(REGISTRY.units.get, REGISTRY.newly_loaded)))
    records += [each for each in REGISTRY.unloaded() if with_waiting and each.is_waiting]
    loaded = {name for record in records for _, name in record.roots}
    opaque = [each for name, cls in opaque_variables().items() if name in loaded
              for each in name == OWN_VALUES and opaque_in_modules() or [f'`{name}` ({cls})']]
    graphs = [f'`{name}`' for name in Caveats.with_graphs if name in loaded]
    return [note % listed(names, ', ') for note, names in ((NOTE, opaque), (WITHOUT_GRAPH, graphs))
            if names]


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
    Untested.expected |= untested_packages(
        read_lazy_import(each).module for each in values if type(each) is LAZY_IMPORT)
    modules = {module for value in values for module in modules_of(value, MOST_DEPTH)}
    imported = {name for name in Untested.expected if name in sys.modules}
    Untested.expected -= imported
    found = untested_packages([*modules, *imported, *HELPER.shell.extension_manager.loaded])
    Untested.used.update(filter(is_of_package, found - Untested.used))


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
