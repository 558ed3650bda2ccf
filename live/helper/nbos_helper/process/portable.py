"""Expressions of a cell as text that gives the same in another process."""

import ast
import copy
import re
import types
from collections.abc import Mapping
from typing import Any

from ..kernel import HELPER
from ..naming import is_importable, is_listed_module, is_plain, place_in_library, place_of_export

CODE = (types.ModuleType, type, types.FunctionType, types.BuiltinFunctionType)
IMPORT = '__import__("importlib").import_module(%r)'
# Longer text than this is data rather than a setting.
MOST_CHARACTERS = 2000


class Portable(ast.NodeTransformer):
    """Puts imports in the place of names that lead to libraries, and plain data in its place.

    What is left of names are the user's own functions, classes and objects.
    """

    def __init__(self, names: Mapping) -> None:
        self.names = names

    def visit_Name(self, node):
        value = self.names.get(node.id, node)
        place = place_in_library(node.id, value)
        text = text_of(value) if place is None else f'{IMPORT % place[0]}.{place[1]}'
        return node if text is None else ast.parse(text, mode='eval').body

    def visit_Lambda(self, node):
        """Names inside are looked up later, or are its own."""
        return node

    visit_ListComp = visit_SetComp = visit_DictComp = visit_GeneratorExp = visit_Lambda


def portable_tree(expression: ast.AST, names: 'Mapping | None' = None) -> Any:
    """`names` are those that the expression sees, by default the notebook's variables."""
    return Portable(names or HELPER.shell.user_ns).visit(copy.deepcopy(expression))


def portable(expression: ast.AST, names: 'Mapping | None' = None) -> str:
    return ast.unparse(portable_tree(expression, names))


def module_of(text: str) -> str:
    """The module whose import a portable expression begins with, or ''."""
    found = re.match(r"__import__\(.importlib.\)\.import_module\(.([\w.]+)", text)
    return found[1] if found else ''


def text_of(value):
    """Text that gives a value in any process, None when there is none."""
    if isinstance(value, types.ModuleType):
        is_known = is_listed_module(value) and value.__name__ != '__main__'
        return IMPORT % value.__name__ if is_known else None
    if value is HELPER.shell:
        return 'get_ipython()'
    if is_plain(value):
        text = repr(value)
        # Not a number that has no literal: nan, inf.
        is_literal = value == value and 'inf' not in text
        return text if len(text) < MOST_CHARACTERS and is_literal else None
    if isinstance(value, (type, types.FunctionType, types.BuiltinFunctionType)):
        if isinstance(value.__module__, str) and is_importable(value):
            return f'{IMPORT % value.__module__}.{value.__qualname__}'
    return None


def library_of(expression, names: 'Mapping | None' = None):
    """The module or object of a library that `a.b[0].c` or `a.get_b().c` begins with.

    None for all else.
    """
    while not isinstance(expression, ast.Name):
        if isinstance(expression, ast.Call):
            expression = expression.func
            name = getattr(expression, 'attr', getattr(expression, 'id', ''))
            if not name.startswith('get'):
                return None
        elif isinstance(expression, (ast.Attribute, ast.Subscript)):
            if leads_to_variables(expression):
                return None
            expression = expression.value
        else:
            return None
    if expression.id == 'get_ipython':
        return HELPER.shell
    found = (names or HELPER.shell.user_ns).get(expression.id)
    if found is HELPER.shell or place_in_library(expression.id, found) is not None:
        return found
    return found if isinstance(found, CODE) and text_of(found) is not None else None


def leads_to_variables(expression):
    """`get_ipython().user_ns`, `sys.modules['__main__']`: behind them is the user's own state."""
    if isinstance(expression, ast.Attribute):
        return expression.attr in ('user_ns', 'user_global_ns', 'user_module')
    return getattr(expression.slice, 'value', None) == '__main__'


def package_of_library(found):
    """Its top-level package."""
    if found is HELPER.shell:
        return 'IPython'
    if place := place_of_export(found):
        return place[0].partition('.')[0]
    name = found.__name__ if isinstance(found, types.ModuleType) else found.__module__
    return name.partition('.')[0]
