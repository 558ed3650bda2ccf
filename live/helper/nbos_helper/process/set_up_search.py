"""Finds the calls by which a cell may have set a library up, by their names in its source.

A name is only a guess, so it decides about a note. known_calls.py decides what is repeated.
"""

from __future__ import annotations

import ast
import contextlib
import functools
import inspect
import linecache
import re
import sys
import textwrap
import tokenize
import types
from collections import ChainMap
from collections.abc import Iterator, Mapping
from typing import Any

from ..cell_names import no_syntax_warnings
from ..kernel import HELPER
from ..naming import is_users_module, module_names, place_of_export
from ..tested_libraries import TESTED
from .attached import FUNCTIONS, is_call_of, watch_target
from .known_calls import REPEATED, is_listed, only_looks, path_of
from .module_variables import is_saved_with_module
from .portable import library_of, package_of_library, portable_tree

SETS_UP = re.compile(
    r'(?!set_trace$)'  # A debugger's breakpoint leaves nothing set.
    r'(?:un|omp_)?(?:set|use|register|enable|disable|install|reset|switch|activate|patch'
    r'|config|configure|option|extension|monkey)(?:_.*|[A-Z].*)?$'
    r'|set(?:errcall|context)$|init_(?:session|notebook.*)$|output_notebook$|pickle$|addfont$'
)
# In an untested library, these count too if their result is not used, as in `Faker.seed(0)`.
FILLS = re.compile(
    r'(?:manual_|random_)?seed|srand$|[iI]nit(?:iali[sz]e)?(?:$|_)|(?:add|del|load)_')
# Methods that change an object which a library holds, as in `lib.NAMES.append(…)`.
CHANGES = frozenset('append extend insert add update remove clear pop discard setdefault'.split())
# Magics that set something no adapter knows.
MAGICS = frozenset('config alias unalias alias_magic colors doctest_mode'.split())
# What these set is carried by adapters, or belongs to a process or to a server.
LEFT_ALONE = frozenset(
    'os shutil subprocess signal threading multiprocessing random warnings nbos'
    ' posix _signal _socket _thread'
    ' requests httpx http urllib urllib3 aiohttp socket smtplib ftplib paramiko grpc websocket'
    ' sqlalchemy psycopg psycopg2 pymysql pymongo redis kafka elasticsearch'
    ' boto3 botocore google azure azureml sagemaker snowflake databricks huggingface_hub kaggle'
    ' mlflow wandb comet_ml neptune clearml ray dask distributed prefect airflow openai'.split()
)
# Whether a source is worth reading: a call of such a name, a decorator, a magic, `a.b = …`.
WORTH = re.compile(
    r'^\s*[%@]|\.\w+(?:\[[^]\n]*\])?\s*[-+*/|&]?=(?!=)'
    r'|(?:set|use|regist|able|install|reload|switch|activate|patch|config|option|extension|monkey'
    r'|[iI]nit|seed|srand|load_|del_|notebook|pandas|apply|append|extend|insert|add|update|remove|clear|pop'
    r'|discard|pickle|capture|magic|delattr|vars|sql|execute|connect)\w*\(|^\s*del '
    r'|\bos\.(?:open|dup|pipe|memfd_create)\(|mkstemp\(',
    re.MULTILINE,
)
# What no other connection can read back from the default connection of DuckDB.
SETS_UP_IN_SQL = re.compile(
    r'(^|;)\s*(set|create\s+(or\s+replace\s+)?(temp\w*|macro|function))\s', re.IGNORECASE)
# Methods of an SQLite connection whose settings cannot be read back.
SETS_UP_SQLITE = frozenset(
    'set_authorizer set_progress_handler set_trace_callback setlimit setconfig'.split())
# Their result is a number that means nothing, or another file, in a new process.
OPENS_DESCRIPTOR = frozenset('os.open os.dup os.pipe os.memfd_create tempfile.mkstemp'.split())
CALLED_NAME = re.compile(r'(?<![\w.])([\w.]+)\(')
RUN_SCRIPT = re.compile(r'^\s*%run\s.*?(\S+\.py)\b', re.MULTILINE)
MAX_FUNCTIONS = 50
UNKNOWN = object()


def sources_run(code: str, names: dict, seen: set) -> Iterator[tuple[str, dict]]:
    """The scripts and the user's functions that `code` runs by name, each with its globals."""
    for path in RUN_SCRIPT.findall(code):
        linecache.checkcache(path)
        yield ''.join(linecache.getlines(path)), names
    for path in dict.fromkeys(CALLED_NAME.findall(code)):
        function = look_up(path, names)
        if type(function) is not types.FunctionType:
            continue
        function = vars(function).get('__wrapped__', function)
        is_users = type(function) is types.FunctionType and is_users_module(
            function.__globals__.get('__name__'))
        if is_users and function not in seen and len(seen) < MAX_FUNCTIONS:
            seen.add(function)
            source = source_of(function.__code__)
            yield source, function.__globals__
            yield from sources_run(source, function.__globals__, seen)


def look_up(path: str, names: Mapping) -> Any:
    """The value of `name` or `module.name`. Runs no code."""
    first, *attributes = path.split('.')
    value = names.get(first, UNKNOWN)
    for name in attributes:
        is_module = issubclass(type(value), types.ModuleType)
        value = module_names(value).get(name, UNKNOWN) if is_module else UNKNOWN
    return value


@functools.lru_cache(256)
def source_of(code: types.CodeType) -> str:
    with contextlib.suppress(SyntaxError, tokenize.TokenError):
        lines = linecache.getlines(code.co_filename)[code.co_firstlineno - 1:]
        return textwrap.dedent(''.join(inspect.getblock(lines)))
    return ''


@functools.lru_cache(256)
def tree_worth_reading(source: str) -> ast.Module | None:
    with contextlib.suppress(SyntaxError, ValueError), no_syntax_warnings():
        return ast.parse(source) if WORTH.search(source) else None
    return None


def with_locals(tree: ast.AST, names: dict) -> Mapping:
    """The names that a function sees. Of its own, only imported ones have a known value."""
    own: dict[str, object] = {}
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            for each in node.names:
                module = each.name if each.asname else each.name.partition('.')[0]
                own[each.asname or module] = sys.modules.get(module, UNKNOWN)
        elif isinstance(node, ast.ImportFrom) and not node.level:
            table = module_names(sys.modules.get(node.module or ''))
            own.update((each.asname or each.name, table.get(each.name, UNKNOWN))
                       for each in node.names)
        elif isinstance(node, ast.arg):
            own.setdefault(node.arg, UNKNOWN)
        elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            own.setdefault(node.id, UNKNOWN)
    return ChainMap(own, names)


def set_up_calls(tree: ast.AST, names: Mapping) -> Iterator[ast.Call]:
    """All in the tree, whether or not they ran. A `with` statement undoes its own setting."""
    undone, unused = set(), set()
    for node in ast.walk(tree):
        if isinstance(node, ast.withitem):
            undone.add(node.context_expr)
        elif isinstance(node, ast.Expr):
            unused.add(node.value)
        bare = [ast.Call(each, [ast.Name('decorated', ast.Load())], [])
                for each in getattr(node, 'decorator_list', ()) if not isinstance(each, ast.Call)]
        for call in [node] if isinstance(node, ast.Call) else bare:
            if call not in undone and sets_up(call, names, call in unused):
                yield call


def sets_up(call: ast.Call, names: Mapping, is_result_unused: bool) -> bool:
    library: Any = library_of(call.func, names)
    # A function may have been imported under another name.
    name = getattr(call.func, 'attr', None) or type(library) in FUNCTIONS and library.__name__
    if library is None or not WORTH.search(f'{name}('):
        return False
    function = portable_tree(call.func, names)
    path = path_of(function)
    if is_listed(path, REPEATED):
        return True
    if name == 'run_line_magic':
        return getattr(call.args[0], 'value', '') in MAGICS
    if path in ('duckdb.sql', 'duckdb.execute') and call.args:
        return bool(SETS_UP_IN_SQL.search(str(getattr(call.args[0], 'value', ''))))
    fills = is_result_unused and FILLS.match(name) and package_of_library(library) not in TESTED
    is_likely = fills or name in CHANGES or SETS_UP.match(name)
    if not is_likely or not isinstance(function, ast.Attribute):
        return False
    # The name of a user's function says nothing about its effects, so its source is searched.
    is_users = is_saved_with_module(ast.unparse(function) + '(')
    if is_users or package_of_library(library) in LEFT_ALONE:
        return False
    return name not in CHANGES or (
        not changes_settings(call, names) and is_unsaved_object(function.value))


def is_unreadable_setting(call: ast.Call) -> bool:
    """Whether the call opens a bare file descriptor, or sets SQLite up beyond what is saved."""
    name = getattr(call.func, 'attr', '')
    module = getattr(getattr(call.func, 'value', None), 'id', '')
    if f'{module}.{name}' in OPENS_DESCRIPTOR:
        return True
    shares_cache = name == 'connect' and 'cache=shared' in ast.unparse(call)
    return 'sqlite3' in sys.modules and (name in SETS_UP_SQLITE or shares_cache)


def changes_settings(node: Any, names: Mapping) -> bool:
    """Whether it changes a part of a library's object of settings: `defaults.steps.append(…)`."""
    return (isinstance(node, ast.Call) and getattr(node.func, 'attr', '') in CHANGES
            and isinstance(owner := vars(node.func)['value'], ast.Attribute)
            and isinstance(owner.value, ast.Name)
            and place_of_export(names.get(owner.value.id)) is not None)


def is_unsaved_object(expression: ast.expr) -> bool:
    """`numpy.add` changes no object, and `sys.path` travels with its adapter."""
    if not only_looks(expression):
        return True
    # The call may stand in code that has not run, so its owner need not exist.
    with contextlib.suppress(AttributeError, LookupError, NameError):
        owner = eval(ast.unparse(expression), HELPER.shell.user_ns)
        return owner is not sys.path and not isinstance(owner, (types.ModuleType, type))
    return False


def watch_targets(node: Any, names: Mapping) -> None:
    if isinstance(node, (ast.Assign, ast.AugAssign, ast.AnnAssign, ast.Delete)):
        for target in getattr(node, 'targets', None) or [node.target]:
            watch_target(target, names)
    elif changes_settings(node, names):
        watch_target(node.func.value, names)
    elif is_call_of('delattr', node) and isinstance(node.args[-1], ast.Constant):
        watch_target(ast.Attribute(node.args[0], node.args[-1].value), names)


def certain_calls(body: list[ast.stmt], until: int) -> dict[ast.Call, Mapping]:
    """The statements before line `until` that are one call → the names that the call has seen.

    The value of a name that the cell binds afterwards is not known.
    """
    statements = [each for outer in body for each in (outer.body if is_main(outer) else [outer])]
    # The values of `nbos.exclude` must not be stored in the text of a call.
    later = dict.fromkeys(HELPER.excluded, UNKNOWN)
    found = {}
    for each in reversed(statements):
        later.update((node.id, UNKNOWN) for node in ast.walk(each)
                     if isinstance(node, ast.Name) and not isinstance(node.ctx, ast.Load))
        call = each.value if isinstance(each, (ast.Expr, ast.Assign)) else None
        if isinstance(call, ast.Call) and (each.end_lineno or 0) < until:
            found[call] = ChainMap(dict(later), HELPER.shell.user_ns)
    return dict(reversed(found.items()))


def is_main(statement: ast.stmt) -> bool:
    return isinstance(statement, ast.If) and ast.unparse(statement.test) == "__name__ == '__main__'"
