"""Calls by which cells set libraries up: `sklearn.set_config(…)`, `alt.renderers.enable('html')`.

What such a call changes lies anywhere in the library, often where nothing can read it. So standbys
run the same calls, in the same order. Which calls these are is told by their names.
"""

import ast
import contextlib
import pickle
import re
import sys
import types
from collections import deque

from .ambient import AMBIENT, ambient_unit, give_settings_again
from .attached import watch_changes, watch_target
from ..buffers.blobs import read_blob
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
    ' register_adapter register_converter add_safe_globals'.split())
# On a list, dict or set that a library holds.
CHANGES = frozenset('append extend insert add update remove clear pop discard setdefault'.split())
# Magics that set something no adapter knows.
MAGICS = frozenset('config alias unalias alias_magic colors pylab doctest_mode'.split())
# What these set is carried by adapters, or belongs to a process or to a server: `requests.patch`
# must not be sent twice.
LEFT_ALONE = frozenset(
    'os shutil subprocess atexit signal threading multiprocessing logging random warnings nbos'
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
    r'|discard|pickle|addLevel|capture|ion|ioff|xkcd)\w*\(|^\s*del ',
    re.MULTILINE,
)
MOST_CALLS = 200
UNIT_NAME = 'set-up'


class SetUp:
    """The calls that were made, each with a number."""

    calls = []
    last = 0
    is_sent = True


def note_set_up(code, failed):
    """Finds the calls in a cell that has run; `failed`: it ended with an error."""
    if len(code) > READ_CHARACTERS or not WORTH.search(code):
        return
    try:
        with no_syntax_warnings():
            tree = ast.parse(HELPER.shell.transform_cell(code))
    except (SyntaxError, ValueError, RecursionError, MemoryError):
        return
    until = line_of_failure() if failed else sys.maxsize
    for statement in tree.body:
        if statement.end_lineno >= until:
            break
        for call in calls_of(statement):
            # A call that cannot be told as text is none that standbys can make.
            with contextlib.suppress(Exception):
                if sets_up(call):
                    remember(portable(call))
    for node in ast.walk(tree):
        if isinstance(node, (ast.Assign, ast.AugAssign, ast.AnnAssign, ast.Delete)):
            for target in getattr(node, 'targets', None) or [node.target]:
                watch_target(target)
        elif is_setattr(node):
            with contextlib.suppress(Exception):
                watch_patched(node)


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
            elif is_setattr(node) and library_of(node.args[0]) is not None:
                owners.append(eval(portable(node.args[0]), HELPER.shell.user_ns))
    Patched.before = {id(each): dict(vars(each)) for each in owners if each is not None}


def is_setattr(node):
    return isinstance(node, ast.Call) and getattr(node.func, 'id', '') == 'setattr'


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


def sets_up(call):
    function = call.func
    if isinstance(function, ast.Call):
        # a decorator with arguments
        function = function.func
    library = library_of(function)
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
        owner = eval(portable(function.value), HELPER.shell.user_ns)
        if any(owner is each for each in HELPER.shell.user_ns.values()):
            # It travels with the variable.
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
