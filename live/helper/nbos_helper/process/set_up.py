"""Calls by which cells set libraries up: `sklearn.set_config(…)`, `alt.renderers.enable('html')`.

What such a call changes lies anywhere in the library, often where nothing can read it. So standbys
run the same calls, in the same order. Which calls these are is told by their names.
"""

import ast
import contextlib
import functools
import pickle
import re
import sys
import types
from collections import ChainMap, deque
from collections.abc import Iterator, Mapping

from .ambient import AMBIENT, ambient_unit, give_settings_again
from .attached import is_call_of, watch_changes, watch_target
from ..buffers.blobs import read_blob
from .called import CODE, UNKNOWN, bindings, enter, sources_called, statements
from ..kernel import HELPER
from .portable import MOST_CHARACTERS, library_of, package_of_library, portable
from ..shell.reach import READ_CHARACTERS, no_syntax_warnings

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
# Adapters that are sent again with new calls. A standby applies them after the calls, so a setting
# ends as it did here even if a call that was not found has changed it back.
READ_BACK = frozenset('decimal logging matplotlib native-limits numpy-options pandas-options shell'
                      ' torch-options warnings'.split())
MOST_CALLS = 200
MOST_FUNCTIONS = 50
DEFINITIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)
UNIT_NAME = 'set-up'


class SetUp:
    """The calls that were made, each with a number."""

    calls = []
    last = 0
    is_sent = True


def note_set_up(code, failed):
    """Finds the calls in a cell that has run; `failed`: it ended with an error."""
    names = HELPER.shell.user_ns
    if len(code) > READ_CHARACTERS or not is_worth_reading(code, names):
        return
    try:
        with no_syntax_warnings():
            tree = ast.parse(HELPER.shell.transform_cell(code))
    except (SyntaxError, ValueError, RecursionError, MemoryError):
        return
    until = line_of_failure() if failed else sys.maxsize
    for statement in statements(tree.body, {'__name__': names.get('__name__')}):
        if statement.end_lineno >= until:
            break
        for call in calls_of(statement):
            # A call that cannot be told as text is none that standbys can make.
            with contextlib.suppress(Exception):
                if sets_up(call, names):
                    remember(portable(call))
                elif may_set_up(call, names):
                    later = [each for each in tree.body if each.lineno >= statement.lineno]
                    rebound = {name: UNKNOWN for name, value in bindings(later)
                               if value is not names.get(name)}
                    note_function(call, ChainMap(rebound, excluded_names(), names))
    for node in ast.walk(tree):
        watch_targets(node, names)
        if is_call_of('setattr', node):
            with contextlib.suppress(Exception):
                watch_patched(node)


def is_worth_reading(code: str, names: Mapping) -> bool:
    return bool(WORTH.search(code)) or any(map(mentions_set_up, sources_called(code, names, set())))


def may_set_up(call: ast.Call, names: Mapping) -> bool:
    return any(map(mentions_set_up, sources_called(ast.unparse(call.func) + '(', names, set())))


@functools.lru_cache(256)
def mentions_set_up(source: str) -> bool:
    return bool(WORTH.search(source))


def watch_targets(node: ast.AST, names: Mapping) -> None:
    if isinstance(node, (ast.Assign, ast.AugAssign, ast.AnnAssign, ast.Delete)):
        for target in getattr(node, 'targets', None) or [node.target]:
            watch_target(target, names)
    elif is_call_of('delattr', node) and isinstance(node.args[-1], ast.Constant):
        watch_target(ast.Attribute(node.args[0], node.args[-1].value), names)


def note_function(call: ast.Call, names: Mapping) -> None:
    """Remembers the set-up calls that a function of the user has made.

    A call that cannot be repeated may have undone the others of its package, as in
    `lib.set_x(1); …; lib.set_x(before)`. Then none of them is repeated.
    """
    found = list(calls_inside(call, names, True, []))
    unsure = {package for package, text in found if text is None}
    for package, text in found:
        if package not in unsure:
            remember(text)


def calls_inside(call: ast.Call, names: Mapping, has_run: bool, entered: list) -> Iterator[tuple]:
    """(package, text) of a function's set-up calls. No text if a call cannot be repeated."""
    function = may_set_up(call, names) and len(entered) < MOST_FUNCTIONS and enter(call, names)
    if not function:
        return
    entered.append(call)
    body, names = function
    names.maps.insert(1, excluded_names())
    for statement in statements(body, names.maps[0]):
        certain = list(calls_of(statement)) if has_run else []
        for node in ast.walk(statement):
            watch_targets(node, names)
            has_run &= not isinstance(node, ast.Return) or isinstance(statement, DEFINITIONS)
            if not isinstance(node, ast.Call):
                continue
            if not sets_up(node, names):
                yield from calls_inside(node, names, node in certain, entered)
            elif not LEFT_OUT.search(ast.unparse(node.func)) and not is_factory(node, statement):
                text = repeatable(node, names) if node in certain else None
                yield package_of_library(library_of(callee(node), names)), text


def excluded_names() -> dict:
    """Hides the variables of `nbos.exclude`, whose values must not be stored in a call's text."""
    return dict.fromkeys(HELPER.excluded, UNKNOWN)


def is_factory(call: ast.Call, statement: ast.stmt) -> bool:
    """Whether this is the first half of `register('name')(cls)`."""
    return any(each.func is call for each in calls_of(statement))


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
    return None if LEFT_OUT.search(text) else text


class Patched:
    """What a cell that runs may change by `setattr`: id of the owner → its attributes before."""

    before = {}


def look_before(code):
    """Called before a cell: names that are made as it runs are not in its text."""
    Patched.before = {}
    if 'setattr(' not in code or len(code) > READ_CHARACTERS:
        return
    owners = []
    with contextlib.suppress(SyntaxError), no_syntax_warnings():
        for node in ast.walk(ast.parse(HELPER.shell.transform_cell(code))):
            if isinstance(node, ast.Import):
                owners += [sys.modules.get(each.name) for each in node.names]
            elif is_call_of('setattr', node) and library_of(node.args[0]) is not None:
                owners.append(eval(portable(node.args[0]), HELPER.shell.user_ns))
    Patched.before = {id(each): dict(vars(each)) for each in owners if each is not None}


def watch_patched(call):
    """From now on the values are carried that `setattr(owner, name, value)` gave a library."""
    if library_of(call.args[0]) is not None:
        text = portable(call.args[0])
        owner = eval(text, HELPER.shell.user_ns)
        watch_changes(text, vars(owner), Patched.before.get(id(owner), vars(owner)))
    if isinstance(call.args[1], ast.Constant):
        watch_target(ast.Attribute(call.args[0], call.args[1].value))


def line_of_failure():
    """Where the cell's own code was when it failed."""
    trace = getattr(sys, 'last_traceback', None)
    while trace is not None:
        frame = trace.tb_frame
        if frame.f_globals is HELPER.shell.user_ns and frame.f_code.co_name == '<module>':
            return trace.tb_lineno
        trace = trace.tb_next
    return 0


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
    if not isinstance(function, ast.Attribute):
        return bool(SETS_UP.match(getattr(library, '__name__', '')))
    name = function.attr
    if name == 'run_line_magic':
        return getattr(call.args[0], 'value', '') in MAGICS
    if name in CHANGES:
        try:
            owner = eval(portable(function.value, names), HELPER.shell.user_ns)
        except Exception:
            return False
        if any(owner is each for each in (sys.path, *HELPER.shell.user_ns.values())):
            # It travels with its adapter or its variable.
            return False
        return isinstance(owner, (list, dict, set, deque)) or name == 'update' and not isinstance(
            owner, types.ModuleType)
    if getattr(library, '__name__', '') == 'matplotlib.pyplot' and name.startswith('set'):
        # of the current figure
        return False
    return bool(SETS_UP.match(name))


def remember(text):
    if len(text) > MOST_CHARACTERS or LEFT_OUT.search(text):
        return
    SetUp.last += 1
    # A call made again counts where it was made last.
    SetUp.calls = [each for each in SetUp.calls if each[1] != text][1 - MOST_CALLS:]
    SetUp.calls.append((SetUp.last, text))
    for name in READ_BACK:
        AMBIENT.values.pop(name, None)
    SetUp.is_sent = False


def capture_set_up():
    """The unit with all calls, when there are new ones."""
    if SetUp.is_sent:
        return []
    SetUp.is_sent = True
    return [ambient_unit(UNIT_NAME, SetUp.calls)]


def apply_set_up(units):
    """Makes the calls that were not made here yet; those that failed, to be tried later."""
    left = []
    for unit in units:
        if unit['id'].partition(':')[2] != UNIT_NAME:
            continue
        SetUp.calls = pickle.loads(bytes(read_blob(unit['skeleton'])))
        AMBIENT.versions[UNIT_NAME] = unit['version']
        left = [text for number, text in SetUp.calls if number > SetUp.last]
        SetUp.last = max([SetUp.last] + [number for number, _ in SetUp.calls])
    return make_calls(left)


def make_calls(texts):
    failed = []
    for text in texts:
        try:
            eval(text, HELPER.shell.user_ns)
        except Exception:
            failed.append(text)
    if texts:
        give_settings_again()
    return failed


def forget_set_up():
    """A fresh look: all calls are to be sent, or made, again."""
    SetUp.is_sent = not SetUp.calls
    SetUp.last = 0
