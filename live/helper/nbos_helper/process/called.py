"""Finds the statements that a call of the user's function must have run, from its source.

Tracing would find more, but would slow down every cell.
"""

import ast
import contextlib
import functools
import inspect
import linecache
import re
import sys
import textwrap
import types
from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Any

from ..cell_names import no_syntax_warnings
from ..naming import is_users_module

UNKNOWN = object()
SCALARS = (type(None), bool, int, float, str, bytes)
CODE = (types.ModuleType, type, types.FunctionType, types.BuiltinFunctionType)
# Calling such a function runs none of its body.
DEFERRED = inspect.CO_GENERATOR | inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR
CALLED_NAME = re.compile(r'(?<![\w.])([\w.]+)\(')
DEFINITIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef, ast.Lambda)
# Nodes that evaluate each of their parts exactly once.
UNCONDITIONAL = (ast.Expr, ast.Assign, ast.AnnAssign, ast.AugAssign, ast.Return, ast.Call,
                 ast.keyword, ast.Tuple, ast.List, ast.BinOp, ast.Attribute, ast.Subscript)
CONDITION = (ast.Name, ast.Load, ast.Constant, ast.Tuple, ast.Compare, ast.cmpop, ast.BoolOp,
             ast.boolop, ast.UnaryOp, ast.unaryop)


def sources_called(text: str, names: Mapping, seen: set) -> Iterator[str]:
    """The source of the user's functions that `text` calls by name, directly or not."""
    for path in set(CALLED_NAME.findall(text)):
        function = look_up(path, names)
        source = source_of(function)
        if source and function not in seen:
            seen.add(function)
            yield source
            yield from sources_called(source, function.__globals__, seen)


def look_up(path: str, names: Mapping) -> Any:
    """The value of `name` or `module.name`. Runs no code."""
    first, *attributes = path.split('.')
    value = names.get(first, UNKNOWN)
    for name in attributes:
        is_module = issubclass(type(value), types.ModuleType)
        value = object.__getattribute__(value, '__dict__').get(name, UNKNOWN) if is_module \
            else UNKNOWN
    return value


def source_of(function: Any) -> str:
    """Empty unless this is an ordinary function of the notebook, or of a module beside it."""
    if type(function) is not types.FunctionType or function.__code__.co_flags & DEFERRED:
        return ''
    is_users = is_users_module(function.__globals__.get('__name__'))
    return checked_source(function.__code__) if is_users else ''


@functools.lru_cache(256)
def checked_source(code: types.CodeType) -> str:
    """Empty if the source no longer matches the code, as in a file edited after its import."""
    def outline(each: types.CodeType) -> tuple:
        constants = [value for value in each.co_consts if type(value) is not types.CodeType
                     and '<locals>' not in repr(value)]
        return each.co_name, each.co_names, constants

    with contextlib.suppress(Exception), no_syntax_warnings():
        lines = linecache.getlines(code.co_filename)[code.co_firstlineno - 1:]
        source = ''.join(inspect.getblock(lines))
        source = textwrap.dedent(source) if source[0].isspace() else source
        if code.co_name != '<lambda>' and any(
                type(each) is types.CodeType and outline(each) == outline(code)
                for each in compile(source, '<nbos>', 'exec').co_consts):
            return source
    return ''


def enter(call: ast.Call, names: Mapping) -> 'tuple | None':
    """The called function, its body, and its local names with their values.

    A local name has a known value only if everything that binds it gives that same value.
    """
    function = value_of(call.func, names)
    source = source_of(function)
    if not source:
        return None
    with no_syntax_warnings():
        definition: Any = ast.parse(source).body[0]
    values = defaultdict(list)
    bound = bindings(ast.walk(ast.Module(definition.body, [])))
    for name, value in (*arguments(function, call, names).items(), *bound):
        values[name].append(value)
    own = {name: first if all(each is first for each in rest) else UNKNOWN
           for name, (first, *rest) in values.items()}
    return function, definition.body, own


def arguments(function: types.FunctionType, call: ast.Call, names: Mapping) -> dict:
    signature = inspect.signature(function, follow_wrapped=False)
    keywords: dict = {each.arg: value_of(each.value, names) for each in call.keywords}
    if None in keywords or any(isinstance(each, ast.Starred) for each in call.args):
        return dict.fromkeys(signature.parameters, UNKNOWN)
    try:
        bound = signature.bind(*[value_of(each, names) for each in call.args], **keywords)
    except TypeError:
        # The call has failed, or the cell has redefined the function since.
        return dict.fromkeys(signature.parameters, UNKNOWN)
    bound.apply_defaults()
    return {name: constant(value) for name, value in bound.arguments.items()}


def bindings(nodes: Iterator[ast.AST]) -> Iterator[tuple]:
    """(name, value or UNKNOWN) for each of these nodes that binds a name."""
    assigned: dict = {}
    for node in nodes:
        if isinstance(node, ast.Assign):
            assigned.update(dict.fromkeys(node.targets, node.value))
        elif isinstance(node, ast.Name) and not isinstance(node.ctx, ast.Load):
            yield node.id, value_of(assigned[node], {}) if node in assigned else UNKNOWN
        elif isinstance(node, ast.Import):
            for each in node.names:
                module = each.name if each.asname else each.name.partition('.')[0]
                yield each.asname or module, sys.modules.get(module, UNKNOWN)
        elif isinstance(node, ast.ImportFrom):
            source = {'module': None if node.level else sys.modules.get(node.module or '')}
            for each in node.names:
                yield each.asname or each.name, look_up('module.' + each.name, source)
        elif isinstance(node, ast.Global):
            yield from dict.fromkeys(node.names, UNKNOWN).items()
        elif not isinstance(node, ast.alias) and 'name' in node._fields:
            yield vars(node)['name'], UNKNOWN


def value_of(expression: ast.expr, names: Mapping) -> Any:
    if isinstance(expression, (ast.Name, ast.Attribute)):
        return constant(look_up(ast.unparse(expression), names))
    try:
        return constant(ast.literal_eval(expression))
    except (ValueError, TypeError):
        return UNKNOWN


def constant(value: Any) -> Any:
    """UNKNOWN for a value that the function could have changed in place."""
    parts = value if type(value) is tuple else (value,)
    is_constant = all(type(each) in SCALARS or issubclass(type(each), CODE) for each in parts)
    return value if is_constant else UNKNOWN


def nodes_in_scope(node: ast.AST) -> Iterator[ast.AST]:
    """Like `ast.walk`, without the inside of definitions or the variables of comprehensions."""
    yield node
    if not isinstance(node, DEFINITIONS):
        for child in ast.iter_child_nodes(node):
            if not isinstance(node, ast.comprehension) or child is not node.target:
                yield from nodes_in_scope(child)


def calls_made(node: ast.AST) -> Iterator[ast.Call]:
    """The calls that a completed statement must have made, in their order."""
    if isinstance(node, UNCONDITIONAL):
        for child in ast.iter_child_nodes(node):
            yield from calls_made(child)
    if isinstance(node, ast.Call):
        yield node


def statements(body: list, known: Mapping) -> Iterator[ast.stmt]:
    """The statements of a body. An `if` that `known` decides is replaced by the branch it took."""
    for statement in body:
        outcome = decide(statement.test, known) if isinstance(statement, ast.If) else None
        if isinstance(statement, ast.If) and outcome is not None:
            yield from statements(statement.body if outcome else statement.orelse, known)
        else:
            yield statement


def decide(test: ast.expr, known: Mapping) -> 'bool | None':
    if all(isinstance(node, CONDITION) for node in ast.walk(test)):
        scalars = {name: value for name, value in known.items() if type(value) in SCALARS}
        with contextlib.suppress(NameError, TypeError), no_syntax_warnings():
            return bool(eval(ast.unparse(test), {'__builtins__': {}}, scalars))
    return None
