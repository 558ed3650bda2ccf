"""Finds the set-up calls of a cell that has run, by their names, in the cell's source."""

import ast
import functools
import re
import sys
import types
from collections import ChainMap, deque
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from ..kernel import HELPER
from ..problems import MAY_LOSE_SETTINGS, noting
from .attached import is_call_of, watch_target
from .called import (
    CODE, UNKNOWN, bindings, calls_made, enter, nodes_in_scope, sources_called, statements,
)
from .module_variables import is_saved_with_module
from .portable import library_of, package_of_library, portable

SETS_UP = re.compile(
    r'(?:un)?(?:set|use|register|enable|disable|install|reset|reload|switch|activate|patch'
    r'|config|configure|option|extension|monkey)(?:_.*|[A-Z].*)?$'
    r'|set(?:recursionlimit|err|errcall|bufsize|context|defaulttimeout|locale|switchinterval'
    r'|firstweekday)$|tzset$|ion$|ioff$|xkcd$'
    r'|init_(?:printing|session|notebook.*)$|output_notebook$|pandas$|apply$|pickle$'
)
# Of packages that are left alone otherwise.
SURELY_SETS_UP = frozenset(
    'addLevelName captureWarnings setLoggerClass setLogRecordFactory setdefaulttimeout'
    ' register_adapter register_converter add_safe_globals add_type'.split())
# On a list, dict or set that a library holds.
CHANGES = frozenset('append extend insert add update remove clear pop discard setdefault'.split())
# Magics that set something no adapter knows.
MAGICS = frozenset('config alias unalias alias_magic colors pylab doctest_mode'.split())
# What these set is carried by adapters, or belongs to a process or to a server: `requests.patch`
# must not be sent twice.
LEFT_ALONE = frozenset(
    'os shutil subprocess atexit signal threading multiprocessing logging random warnings nbos'
    ' posix _signal _socket _thread'
    ' requests httpx http urllib urllib3 aiohttp socket smtplib ftplib paramiko grpc websocket'
    ' sqlite3 sqlalchemy psycopg psycopg2 pymysql pymongo redis kafka elasticsearch'
    ' boto3 botocore google azure azureml sagemaker snowflake databricks huggingface_hub kaggle'
    ' mlflow wandb comet_ml neptune clearml ray dask distributed prefect airflow openai'.split()
)
# Seeds and hooks are carried; devices are the executor's.
LEFT_OUT = re.compile(r'seed|cuda|trace|profile|register_\w*hook', re.IGNORECASE)
# Whether a cell is worth reading: a call of such a name, a decorator, a magic, `a.b = …`.
WORTH = re.compile(
    r'^\s*[%@]|\.\w+(?:\[[^]\n]*\])?\s*[-+*/|&]?=(?!=)'
    r'|(?:set|use|regist|able|install|reload|switch|activate|patch|config|option|extension|monkey'
    r'|tzset|init_|notebook|pandas|apply|append|extend|insert|add|update|remove|clear|pop'
    r'|discard|pickle|addLevel|capture|ion|ioff|xkcd|magic|delattr|vars)\w*\(|^\s*del ',
    re.MULTILINE,
)
MOST_FUNCTIONS = 50


class Found(NamedTuple):
    package: str
    name: str
    # What repeats the call. None if it may not have run, or its arguments are not known.
    text: 'str | None'


def search_cell(tree: ast.Module, failure: list) -> list[Found]:
    """`failure` has (code, line) for each frame of the cell's error, from the cell's own frame."""
    user_ns, found, assigned = HELPER.shell.user_ns, [], {}
    body = list(statements(tree.body, {'__name__': user_ns.get('__name__')}))
    until = failure[0][1] if failure else sys.maxsize
    body = [each for each in body if each.lineno <= until]
    bound = [dict(bindings(nodes_in_scope(each))) for each in body]
    last_bound = {name: at for at, names in enumerate(bound) for name in names}
    for at, statement in enumerate(body):
        # The values that names had at this statement, if the cell has bound them again since.
        earlier = {name: assigned.get(name, UNKNOWN) for name, last in last_bound.items()
                   if last >= at and not isinstance(user_ns.get(name), types.ModuleType)
                   and not isinstance(bound[last][name], CODE)}
        with noting(MAY_LOSE_SETTINGS):
            failed = failure[1:] if statement.end_lineno >= until else None
            found += search_top_level(statement, earlier, failed)
        is_simple = isinstance(statement, ast.Assign)
        assigned.update(bound[at] if is_simple else dict.fromkeys(bound[at], UNKNOWN))
    return found


def search_top_level(statement: ast.stmt, earlier: dict, failed: 'list | None') -> Iterator[Found]:
    user_ns = HELPER.shell.user_ns
    names, plain = ChainMap(earlier, user_ns), list(calls_of(statement))
    # The values of `nbos.exclude` must not be stored in the text of a function's call.
    search = FunctionSearch(names.new_child(dict.fromkeys(HELPER.excluded, UNKNOWN)))
    for call, has_run in calls_in(statement, plain, failed):
        if sets_up(call, user_ns):
            is_known = has_run and call in plain and not any(
                earlier.get(node.id) is UNKNOWN and not isinstance(user_ns.get(node.id), CODE)
                for node in nodes_in_scope(call) if isinstance(node, ast.Name))
            yield from describe(call, user_ns, portable(call, names) if is_known else None)
            continue
        # A call that cannot be repeated may have undone the others of its package, as in
        # `lib.set_x(1); …; lib.set_x(before)`.
        found = list(search.inside(call, search.notebook, has_run, failed if call in plain else []))
        unsure = {each.package for each in found if each.text is None}
        yield from (each._replace(text=None) if each.package in unsure else each for each in found)


class FunctionSearch:
    """Follows one statement of a cell into the user's functions."""

    def __init__(self, notebook: Mapping) -> None:
        self.notebook = notebook
        self.entered = 0

    def inside(self, call: ast.Call, names: Mapping, has_run: bool,
               failure: 'list | None') -> Iterator[Found]:
        """`failure` has the frames below the statement of `call`, if that statement has failed."""
        sources = sources_called(ast.unparse(call.func) + '(', names, set())
        is_worth = self.entered < MOST_FUNCTIONS and any(map(mentions_set_up, sources))
        entered = is_worth and enter(call, names)
        if not entered:
            return
        self.entered += 1
        function, body, own = entered
        is_of_notebook = function.__globals__ is HELPER.shell.user_ns
        names = ChainMap(own, self.notebook if is_of_notebook else function.__globals__)
        until = sys.maxsize
        if failure and failure[0][0] is function.__code__:
            has_run, until = True, failure[0][1] - function.__code__.co_firstlineno + 1
        for statement in statements(body, own):
            if statement.lineno > until:
                return
            failed = failure[1:] if statement.end_lineno >= until else None
            plain = list(calls_of(statement))
            for each, is_made in calls_in(statement, plain, failed):
                is_made &= has_run
                if sets_up(each, names):
                    text = repeatable(each, names) if is_made and each in plain else None
                    yield from describe(each, names, text)
                else:
                    yield from self.inside(each, names, is_made, failed if each in plain else [])
            for node in nodes_in_scope(statement):
                watch_targets(node, names)
                has_run &= not isinstance(node, ast.Return)


def calls_in(statement: ast.stmt, plain: list, failed: 'list | None') -> Iterator[tuple]:
    """Each call of a statement, and whether it has certainly returned."""
    made = dict.fromkeys([*calls_made(statement), *plain])
    others = [node for node in nodes_in_scope(statement) if isinstance(node, ast.Call)]
    # The first half of `register('name')(cls)`.
    factories = [each.func for each in plain]
    for call in dict.fromkeys([*made, *others]):
        if call not in factories:
            yield call, call in made and failed is None


def describe(call: ast.Call, names: Mapping, text: 'str | None') -> Iterator[Found]:
    name = ast.unparse(callee(call))
    if not LEFT_OUT.search(name):
        package = package_of_library(library_of(callee(call), names))
        yield Found(package, name, None if text is None or LEFT_OUT.search(text) else text)


def is_worth_reading(code: str, names: Mapping) -> bool:
    return bool(WORTH.search(code)) or any(map(mentions_set_up, sources_called(code, names, set())))


@functools.lru_cache(256)
def mentions_set_up(source: str) -> bool:
    return bool(WORTH.search(source))


def watch_targets(node: ast.AST, names: Mapping) -> None:
    if isinstance(node, (ast.Assign, ast.AugAssign, ast.AnnAssign, ast.Delete)):
        for target in getattr(node, 'targets', None) or [node.target]:
            watch_target(target, names)
    elif is_call_of('delattr', node) and isinstance(node.args[-1], ast.Constant):
        watch_target(ast.Attribute(node.args[0], node.args[-1].value), names)


def repeatable(call: ast.Call, names: Mapping) -> 'str | None':
    """The text of a function's call, unless it needs a variable."""
    text, user_ns = portable(call, names), HELPER.shell.user_ns
    nodes = list(ast.walk(ast.parse(text)))
    parameters = {node.arg for node in nodes if isinstance(node, ast.arg)}
    called = [node.func for node in nodes if isinstance(node, ast.Call)]
    for node in nodes:
        if isinstance(node, ast.Name) and node.id in names and node.id not in parameters:
            value = names[node.id]
            is_code = isinstance(value, CODE) and value is user_ns.get(node.id)
            if node.id != 'get_ipython' and (node in called or not is_code):
                return None
    return text


def calls_of(statement):
    """Calls that a statement consists of, decorators among them."""
    if isinstance(statement, (ast.Expr, ast.Assign)) and isinstance(statement.value, ast.Call):
        yield statement.value
    for decorator in getattr(statement, 'decorator_list', ()):
        yield ast.Call(decorator, [ast.Name(statement.name, ast.Load())], [])


def callee(call: ast.Call) -> ast.expr:
    """The function of a call, also of a decorator with arguments."""
    return call.func.func if isinstance(call.func, ast.Call) else call.func


def sets_up(call: ast.Call, names: Mapping) -> bool:
    function = callee(call)
    library = library_of(function, names)
    if getattr(function, 'attr', '') in SURELY_SETS_UP:
        return library is not None
    if library is None or package_of_library(library) in LEFT_ALONE:
        return False
    # The name of a user's function says nothing about its effects, so its source is searched.
    if is_saved_with_module(portable(function, names) + '('):
        return False
    if not isinstance(function, ast.Attribute):
        return bool(SETS_UP.match(getattr(library, '__name__', '')))
    name = function.attr
    if name == 'run_line_magic':
        return getattr(call.args[0], 'value', '') in MAGICS
    if name not in CHANGES and not SETS_UP.match(name):
        return False
    text = portable(function.value, names)
    if is_saved_with_module(text):
        return False
    if name in CHANGES:
        try:
            owner = eval(text, HELPER.shell.user_ns)
        except Exception:
            return False
        if any(owner is each for each in (sys.path, *HELPER.shell.user_ns.values())):
            # It travels with its adapter or its variable.
            return False
        return isinstance(owner, (list, dict, set, deque)) or name == 'update' and not isinstance(
            owner, types.ModuleType)
    # The setters of pyplot change only the current figure.
    return not (getattr(library, '__name__', '') == 'matplotlib.pyplot' and name.startswith('set'))
