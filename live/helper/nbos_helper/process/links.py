"""Variables whose values move, but lose what tied them to their process.

After `from lib import TABLE`, a new process has a copy that the library does not see. And a reading
of `time.perf_counter()` means nothing after a reboot, or on another host.
"""

from __future__ import annotations

import ast
import contextlib
import re
import sys
from collections.abc import Container, Iterator
from typing import Any

from ..cell_names import READ_CHARACTERS, no_syntax_warnings
from ..kernel import HELPER
from ..loss import Loss
from ..naming import is_users_module, module_names
from ..problems import Problems, note_loss
from ..support import adapter
from .set_up_search import CHANGES

CLOCK = re.compile(r'\b(perf_counter|monotonic|default_timer)(_ns)?\(')
MAX_LINKS = 200


def boot_id() -> str:
    with contextlib.suppress(OSError), open('/proc/sys/kernel/random/boot_id') as file:
        return file.read()
    return ''


@adapter('links')
class Links:
    """Variable → (module, name) of a library's container, or ('', boot id) of a clock's reading."""

    of: dict[str, tuple[str, str]] = {}

    @staticmethod
    def take() -> dict[str, tuple[str, str]]:
        return dict(list(Links.of.items())[-MAX_LINKS:])

    @staticmethod
    def give(value: dict[str, tuple[str, str]]) -> None:
        Links.of = dict(value)


def may_have_links(code: str) -> bool:
    return 'from ' in code or bool(CLOCK.search(code)) or any(name in code for name in Links.of)


def follow_links(tree: ast.Module) -> Iterator[str]:
    """Reads a cell that has run. Yields its changes to containers that libraries hold."""
    for statement in tree.body:
        nodes = list(ast.walk(statement))
        for node in () if isinstance(statement, ast.AugAssign) else nodes:
            if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
                Links.of.pop(node.id, None)
        for node in nodes:
            yield from follow_use(node)
        if isinstance(statement, ast.ImportFrom) and not is_users_module(statement.module):
            table = module_names(sys.modules.get(statement.module or ''))
            Links.of.update((each.asname or each.name, (statement.module or '', each.name))
                            for each in statement.names
                            if type(table.get(each.name)) in (dict, list, set))
        elif isinstance(statement, ast.Assign) and is_clock_reading(statement.value):
            Links.of.update((each.id, ('', boot_id())) for each in statement.targets
                            if isinstance(each, ast.Name))


def take_stale_uses(code: str) -> list[Loss]:
    """Reads a cell that is about to run. Returns its uses of variables that lost their link."""
    if len(code) > READ_CHARACTERS or not any(map(is_stale, filter(code.__contains__, Links.of))):
        return []
    known, rebound = set(Problems.found), set()
    with contextlib.suppress(SyntaxError, ValueError, RecursionError), no_syntax_warnings():
        for statement in ast.parse(HELPER.shell.transform_cell(code)).body:
            nodes = list(ast.walk(statement))
            rebound.update(each.asname or each.name for each in nodes
                           if isinstance(each, ast.alias))
            rebound.update(each.id for each in nodes if isinstance(each, ast.Name)
                           and isinstance(each.ctx, ast.Store)
                           and not isinstance(statement, ast.AugAssign))
            for node in nodes:
                list(follow_use(node, rebound))
    fresh = [loss for loss in Problems.found if loss not in known]
    Problems.found.update(dict.fromkeys(fresh, True))
    return fresh


def is_stale(name: str) -> bool:
    module, key = Links.of[name]
    if module == '':
        return key != boot_id()
    return module_names(sys.modules.get(module)).get(key) is not HELPER.shell.user_ns.get(name)


def is_clock_reading(value: ast.expr) -> bool:
    return isinstance(value, ast.Call) and bool(CLOCK.search(ast.unparse(value.func) + '('))


def follow_use(node: Any, rebound: Container[str] = ()) -> Iterator[str]:
    if isinstance(node, ast.Name):
        module, _ = Links.of.get(node.id, (None, ''))
        if module == '' and node.id not in rebound and is_stale(node.id):
            del Links.of[node.id]
            Problems.found[Loss('clock', node.id)] = False
        return
    if isinstance(node, ast.AugAssign):
        owner, method = node.target, 'update'
    elif isinstance(node, ast.Subscript) and not isinstance(node.ctx, ast.Load):
        owner, method = node.value, '__setitem__'
    elif isinstance(node, ast.Attribute) and node.attr in CHANGES:
        owner, method = node.value, node.attr
    else:
        return
    name = getattr(owner, 'id', '')
    module, _ = Links.of.get(name, ('', ''))
    if not module or name in rebound:
        return
    if not is_stale(name):
        yield f'{name}.{method}'
    else:
        note_loss('copy', name, module)
