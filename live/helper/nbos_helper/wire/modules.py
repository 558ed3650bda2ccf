"""What pickles say of modules that cells made or changed; part of wire/."""

import importlib
import sys
import types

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
