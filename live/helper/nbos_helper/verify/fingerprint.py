"""The process with the copy writes a fingerprint. The process with the original compares it.

A fingerprint is JSON: `roots` maps each variable to a reference, and `nodes` lists the objects as
[class, content, detail, variable, parts]. A reference is the text of a scalar, the index of a node,
or null for an object that is not compared. `variable` names the variable that holds the object,
which reveals an object that two units share in one process but not in the other.
"""

from __future__ import annotations

import collections
import types
from typing import Any, NamedTuple

from ..naming import (
    class_name, full_name, is_of_library, is_users_module, place_beside_class, place_of_export,
    type_name,
)
from ..pickling.pickler import OWN_PACKAGE
from ..pickling.whole import SCALARS
from ..wire import MODULE_NAME
from .shapes import UNREADABLE, Shape, scalar_text, shape_of

# References in one unit's fingerprint. Comparing so many delays a cell by tens of milliseconds.
MOST_REFERENCES = 20_000
PATH_CHARS = 80


class Difference(NamedTuple):
    # Python syntax for the part that differs, such as `model.layers[0]`.
    path: str
    # The class that holds that part, or else the class of the part itself.
    owner: str
    problem: str


class Visit(NamedTuple):
    obj: Any
    reference: Any
    path: str
    owner: str
    is_rebuilt: bool


def variables_by_id(namespace: dict) -> dict[int, str]:
    names = sorted((name for name in namespace if type(name) is str and name[:1] != '_'),
                   reverse=True)
    return {id(namespace[name]): name for name in names}


def fingerprint(values: dict[str, Any], variables: dict[int, str]) -> dict:
    """Walks breadth first, so that the limit cuts off only the deepest objects."""
    objects, index_of, nodes, count = [], {}, [], 0

    def reference(obj: Any) -> str | int | None:
        nonlocal count
        count += 1
        if type(obj) in SCALARS:
            return scalar_text(obj)
        if id(obj) not in index_of and not is_stand_in(type(obj)):
            index_of[id(obj)] = len(objects)
            objects.append(obj)
        return index_of.get(id(obj))

    roots = {name: reference(value) for name, value in values.items()}
    while len(nodes) < len(objects) and count < MOST_REFERENCES:
        obj = objects[len(nodes)]
        shape = shape_of(obj)
        nodes.append(shape and [
            full_name(type(obj)), shape.content, shape.detail, variables.get(id(obj), ''),
            {key: reference(part) for key, part in shape.parts.items()},
        ])
    return {'roots': roots, 'nodes': nodes, 'size': count}


def is_stand_in(cls: type) -> bool:
    """Whether the helper loads objects of this class on purpose, in place of the originals."""
    return type_name(cls, '__module__').partition('.')[0] in (MODULE_NAME, OWN_PACKAGE)


def differences(values: dict[str, Any], variables: dict[int, str],
                copy: dict) -> dict[str, Difference]:
    """The first difference of each variable whose copy does not match."""
    comparison, found = Comparison(copy['nodes'], variables), {}
    for name, value in values.items():
        # Each process has its own `__warningregistry__`, and its own instance of an object that
        # a library exports.
        is_own = name[:2] == name[-2:] == '__' or place_beside_class(name, value) is not None
        if name in copy['roots'] and not is_own:
            difference = comparison.run(Visit(value, copy['roots'][name], name, '', False))
            if difference is not None:
                found[name] = difference
    return found


class Comparison:
    """Walks the original objects along the nodes of a fingerprint."""

    def __init__(self, nodes: list, variables: dict[int, str]) -> None:
        self.nodes, self.variables = nodes, variables
        # The objects are held, so that no temporary object gets the id of an earlier one.
        self.visited: dict[tuple[int, int], Any] = {}
        self.node_of: dict[int, int] = {}
        self.original_of: dict[int, int] = {}

    def run(self, root: Visit) -> Difference | None:
        waiting = collections.deque([root])
        while waiting:
            visit = waiting.popleft()
            problem = self.compare(visit, waiting)
            if problem:
                owner = visit.owner or class_name(type(visit.obj))
                return Difference(visit.path[:PATH_CHARS], owner, problem)
        return None

    def compare(self, visit: Visit, waiting: collections.deque) -> str:
        """Returns what is wrong with the copy of one object, and queues the object's parts."""
        obj, index = visit.obj, visit.reference
        if index is None:
            return ''
        if type(index) is str:
            is_same = type(obj) in SCALARS and scalar_text(obj) == index
            return '' if is_same else 'is missing' if index == 'None' else 'has another value'
        if index >= len(self.nodes) or not self.nodes[index] or (id(obj), index) in self.visited:
            return ''
        self.visited[id(obj), index] = obj
        cls, content, detail, variable, parts = self.nodes[index]
        if cls != full_name(type(obj)):
            return f'has another class ({cls.rpartition(".")[2]})'
        shape = shape_of(obj)
        if shape is None or shape is UNREADABLE:
            return ''
        is_loose = visit.is_rebuilt and shape.identity == 'container'
        # A library may add defaults to its dicts when it loads them. Each original key is compared.
        has_grown = (shape.has_all_keys and (is_loose or shape.is_rebuilt)
                     and int(content) > int(shape.content))
        if content != shape.content and not has_grown:
            return 'has other contents'
        if detail and shape.detail and detail != shape.detail and not (is_loose or has_grown):
            return 'has other contents'
        if not is_loose and not self.is_shared_alike(obj, shape, index, variable):
            return 'is not shared in the same way'
        is_builtin = type_name(type(obj), '__module__') in ('builtins', '')
        owner = visit.owner if is_builtin else class_name(type(obj))
        is_rebuilt = shape.is_rebuilt or (visit.is_rebuilt and shape.identity != 'instance')
        is_settings = place_of_export(obj) is not None
        for key, part in shape.parts.items():
            # A library's private attributes belong to its process, and a default may depend on
            # the host, as a count of CPUs does.
            if is_settings and (key[:2] == '._' or key in parts and type(part) in SCALARS):
                continue
            if is_settings and key not in parts:
                return f'lacks {key}'
            if key not in parts and may_be_dropped(type(obj), shape, key):
                continue
            waiting.append(Visit(part, parts.get(key, 'None'), visit.path + key, owner, is_rebuilt))
        return ''

    def is_shared_alike(self, obj: Any, shape: Shape, index: int, variable: str) -> bool:
        return not shape.identity or (
            self.node_of.setdefault(id(obj), index) == index
            and self.original_of.setdefault(index, id(obj)) == id(obj)
            and self.variables.get(id(obj), variable) == variable
        )


def may_be_dropped(cls: type, shape: Shape, key: str) -> bool:
    """Whether a library may drop an attribute on loading, because the attribute holds no state.

    That is an empty container, or a function of the library that overrides no method.
    """
    if key[0] != '.' or not is_of_library(cls) or not (shape.is_rebuilt or key[1] == '_'):
        return False
    value = shape.parts[key]
    if type(value) in (types.FunctionType, types.MethodType):
        is_override = any(key[1:] in vars(base) for base in cls.__mro__)
        return not is_override and not is_users_module(value.__module__)
    return type(value) in (dict, list, tuple, set) and not value
