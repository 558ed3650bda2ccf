"""What pickles say of modules that cells made, changed or imported lazily; part of wire/."""

import importlib
import sys
import types

from .code import OtherPython

# (module, name) → function of a library, where a cell has put another.
ORIGINALS = {}


def original_function(module, name):
    return ORIGINALS.get((module, name)) or getattr(importlib.import_module(module), name)


class ModuleSpace:
    """Stands for the variables of a module that a cell made, in functions of that module."""

    def __init__(self, module):
        self.module = module


def list_module(name):
    """A module that a cell made and put where imports look first."""
    sys.modules[name] = types.ModuleType(name)
    return sys.modules[name]


def make_lazy_import(module: str, name: str, has_alias: bool) -> object:
    """Runs the statement that a `LazyImport` describes, which imports nothing."""
    if sys.version_info < (3, 15):
        raise OtherPython('it is a lazy import, which needs Python 3.15')
    statement = f'from {module} import {name}' if name else f'import {module}'
    bound: dict[str, object] = {}
    # If the module is loaded, `from` takes its attribute at once. That may still change.
    hidden = {module: sys.modules[module]} if name and module in sys.modules else {}
    sys.modules.update(dict.fromkeys(hidden, types.ModuleType(module)))
    try:
        exec(compile(f'lazy {statement}{" as alias" * has_alias}', '<lazy import>', 'exec'), bound)
    finally:
        sys.modules.update(hidden)
    del bound['__builtins__']
    return bound.popitem()[1]
