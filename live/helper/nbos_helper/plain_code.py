"""Recognises a *plain* cell, which only computes with numbers, texts, and small lists of them.

Such a cell runs no code of the user or of a library, changes no object that existed before it, and
frees none that has a finalizer. It can only bind and delete the names in its text.
"""

from __future__ import annotations

import ast
import builtins
import functools
import itertools
from typing import NamedTuple

from .cell_names import REACH_CACHE, no_syntax_warnings

# Larger cells and values would take longer to read than a plain cell saves.
MAX_CHARACTERS = 2_000
MAX_OBJECTS = 10_000
# Without attributes, imports and definitions, a call can only lead to a function of `BUILTINS`.
NODES = (
    ast.Module, ast.Expr, ast.Assign, ast.AugAssign, ast.Delete, ast.Pass, ast.If, ast.For,
    ast.While, ast.Break, ast.Continue, ast.Constant, ast.Name, ast.BinOp, ast.UnaryOp, ast.BoolOp,
    ast.Compare, ast.IfExp, ast.List, ast.Tuple, ast.Dict, ast.Set, ast.Subscript, ast.Slice,
    ast.Starred, ast.JoinedStr, ast.FormattedValue, ast.ListComp, ast.DictComp, ast.SetComp,
    ast.comprehension, ast.Call, ast.keyword, ast.expr_context, ast.operator, ast.unaryop,
    ast.boolop, ast.cmpop,
)
BUILTINS = {name: getattr(builtins, name) for name in (
    'abs all any bool dict divmod enumerate float int len list max min print range repr reversed'
    ' round set sorted str sum tuple zip').split()}
# Ids of classes, because hashing a class may call its metaclass. Sets are left out because they can
# have weak references with callbacks, and bytes because `str` would decode them with any codec.
SCALARS = frozenset(map(id, (int, float, complex, bool, str, type(None))))
IMMUTABLE = SCALARS | {id(tuple)}
DATA = IMMUTABLE | {id(list), id(dict)}


class PlainText(NamedTuple):
    names: frozenset[str]
    # The classes that the values of these names may consist of.
    classes: frozenset[int]
    may_display: bool


def is_plain_cell(code: str, user_ns: dict, outputs_kept: int) -> bool:
    """Call just before the cell runs. `outputs_kept` is the most entries that `Out` can have."""
    text = plain_text(code) if len(code) <= MAX_CHARACTERS else None
    if text is None or text.may_display and may_free_output(user_ns, outputs_kept):
        return False
    outside = [name for name in text.names if name not in user_ns]
    return (all(vars(builtins).get(name) is BUILTINS.get(name) for name in outside)
            and consist_of([user_ns[name] for name in text.names if name in user_ns], text.classes))


@functools.lru_cache(REACH_CACHE)
def plain_text(code: str) -> PlainText | None:
    try:
        with no_syntax_warnings():
            nodes = list(ast.walk(ast.parse(code)))
    except (SyntaxError, ValueError, RecursionError, MemoryError):
        return None
    if not all(map(is_plain_node, nodes)):
        return None
    kinds = set(map(type, nodes))
    # `+=` changes a list in place, and a library may hold that list too.
    return PlainText(frozenset(node.id for node in nodes if isinstance(node, ast.Name)),
                     IMMUTABLE if ast.AugAssign in kinds else DATA, ast.Expr in kinds)


def is_plain_node(node: ast.AST) -> bool:
    if isinstance(node, ast.Subscript):
        return isinstance(node.ctx, ast.Load)
    if isinstance(node, ast.Constant):
        return id(type(node.value)) in SCALARS
    return isinstance(node, NODES)


def consist_of(values: list, classes: frozenset[int]) -> bool:
    """Whether the values and all their parts are of exactly these classes, and few enough."""
    room = MAX_OBJECTS
    while values:
        if not classes.issuperset(map(id, map(type, values))):
            return False
        containers = [each for each in values if id(type(each)) not in SCALARS]
        containers += [each.values() for each in containers if type(each) is dict]
        room -= sum(map(len, containers))
        if room < 0:
            return False
        values = list(itertools.chain.from_iterable(containers))
    return True


def may_free_output(user_ns: dict, outputs_kept: int) -> bool:
    """A new result pushes the oldest one out of `___`, and others out of a full `Out`."""
    outputs, oldest = user_ns.get('Out'), user_ns.get('___')
    if type(outputs) is not dict or len(outputs) >= outputs_kept:
        return True
    return id(oldest) not in map(id, reversed(outputs.values())) and not consist_of([oldest], DATA)
