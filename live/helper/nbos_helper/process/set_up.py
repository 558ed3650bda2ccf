"""Calls by which cells set libraries up: `sklearn.set_config(…)`, `alt.renderers.enable('html')`.

What such a call changes lies anywhere in the library, often where nothing can read it. So standbys
run the same calls, in the same order.
"""

import ast
import contextlib
import pickle
import re
import sys
import traceback
from collections.abc import Iterable

from ..cell_names import READ_CHARACTERS, no_syntax_warnings
from ..library_tables import namespace_of
from ..problems import Problems, error_text
from ..support import ABSENT, adapter
from .ambient import AMBIENT, ambient_unit, give_settings_again
from .attached import is_call_of, watch_changes, watch_target
from ..buffers.blobs import read_blob
from ..kernel import HELPER
from ..naming import is_users_module
from .module_variables import is_saved_with_module
from .portable import MOST_CHARACTERS, library_of, module_of, portable
from .repeated_imports import not_imported
from .set_up_search import Found, callee, is_worth_reading, search_cell, watch_targets

# Adapters that are sent again with new calls. A standby applies them after the calls, so a setting
# ends as it did here even if a call that was not found has changed it back.
READ_BACK = frozenset('decimal logging matplotlib native-limits numpy-options pandas-options shell'
                      ' torch-options warnings'.split())
MOST_CALLS = 200
# Packages and functions whose effect is carried anyway, so that they need no note.
NEEDS_NO_NOTE = frozenset(
    'torch jax sklearn pandas matplotlib seaborn keras transformers datasets decimal importlib'
    ' set_printoptions seterr setrecursionlimit setdefaulttimeout apply'.split())
NOTE = ('the kernel has a new process, in which these calls were not repeated: %s. Their settings '
        'may have earlier values. To keep them, run them at the top level of a cell.')
# Magics that run the rest of the cell, or of the line, once.
CELL_MAGICS = re.compile(r'\A(\s*%%(time|capture)\b.*\n)+')
LINE_MAGIC = re.compile(r'^%time +', re.MULTILINE)
RELOAD = "__import__('importlib').import_module('importlib').reload("
UNIT_NAME = 'set-up'


class SetUp:
    """The calls that were made, each with a number."""

    calls = []
    last = 0
    is_sent = True
    # The id of `sys.last_traceback` before the running cell, which must be able to free it.
    earlier_error = 0


@adapter('unrepeated')
class Unrepeated:
    """The names of set-up calls that a new process cannot repeat. It says so once."""

    # name → whether a note has named it
    names: dict = {}
    # Made in an earlier process of the kernel, and not named yet.
    moved: list = []

    @staticmethod
    def take() -> 'list | None':
        return list(Unrepeated.names.items())[-MOST_CALLS:] or ABSENT

    @staticmethod
    def give(value: list) -> None:
        Unrepeated.names = dict(value)
        Unrepeated.moved = [name for name, is_told in value if not is_told]

    @staticmethod
    def take_notes() -> list[str]:
        if not Unrepeated.moved or not HELPER.is_watched:
            return []
        names, Unrepeated.moved = Unrepeated.moved, []
        Unrepeated.names.update(dict.fromkeys(names, True))
        return [NOTE % ', '.join(name + '()' for name in names)]


def note_set_up(code, failed):
    """Finds the calls in a cell that has run; `failed`: it ended with an error."""
    names = HELPER.shell.user_ns
    if len(code) > READ_CHARACTERS or not is_worth_reading(code, names):
        return
    code, magics = CELL_MAGICS.subn('', code)
    try:
        with no_syntax_warnings():
            tree = ast.parse(HELPER.shell.transform_cell(LINE_MAGIC.sub('', code)))
    except (SyntaxError, ValueError, RecursionError, MemoryError):
        return
    error = getattr(sys, 'last_traceback', None)
    error = None if id(error) == SetUp.earlier_error else error
    # `%%capture` shows an error, but does not fail.
    failure = frames_of(error, bool(magics)) if failed or magics and error else []
    for found in search_cell(tree, failure):
        remember(found)
    for node in ast.walk(tree):
        watch_targets(node, names)
        if is_call_of('setattr', node):
            # The call may stand in code that has not run, so its owner need not exist.
            with contextlib.suppress(AttributeError, LookupError, NameError):
                watch_patched(node)


class Patched:
    """What a cell that runs may change by `setattr`: id of the owner → its attributes before."""

    before = {}


def look_before(code):
    """Called before a cell: names that are made as it runs are not in its text."""
    Patched.before, SetUp.earlier_error = {}, id(getattr(sys, 'last_traceback', None))
    if 'setattr(' not in code or len(code) > READ_CHARACTERS:
        return
    owners = []
    with contextlib.suppress(SyntaxError), no_syntax_warnings():
        for node in ast.walk(ast.parse(HELPER.shell.transform_cell(code))):
            if isinstance(node, ast.Import):
                owners += [sys.modules.get(each.name) for each in node.names]
            elif is_call_of('setattr', node) and is_patchable(node.args[0]):
                # The cell itself may be about to create the owner.
                with contextlib.suppress(AttributeError, LookupError, NameError):
                    owners.append(eval(portable(node.args[0]), HELPER.shell.user_ns))
    Patched.before = {id(each): dict(namespace_of(each)) for each in owners if each is not None}


def is_patchable(owner: ast.AST) -> bool:
    return library_of(owner) is not None and not is_saved_with_module(portable(owner))


def watch_patched(call):
    """From now on the values are carried that `setattr(owner, name, value)` gave a library."""
    if is_patchable(call.args[0]):
        text = portable(call.args[0])
        owner = eval(text, HELPER.shell.user_ns)
        now = namespace_of(owner)
        watch_changes(text, now, Patched.before.get(id(owner), now))
    if isinstance(call.args[1], ast.Constant):
        watch_target(ast.Attribute(call.args[0], call.args[1].value))


def frames_of(error: object, is_in_magic: bool) -> list:
    """(code, line) of the cell's frame and of the functions below it. Line 0 if nothing ran."""
    frames = [(frame.f_code, line) for frame, line in traceback.walk_tb(error)
              if is_users_module(frame.f_globals.get('__name__'))]
    cells = [each for each in frames if each[0].co_name == '<module>']
    timed = [each for each in cells if is_in_magic and each[0].co_filename.startswith('<timed')]
    return (timed or cells or [(None, 0)])[:1] + [each for each in frames if each not in cells]


def remember(found: Found) -> None:
    package, name, text = found
    if text is None or len(text) > MOST_CHARACTERS:
        is_carried = not NEEDS_NO_NOTE.isdisjoint((package, name.rpartition('.')[2]))
        if not is_carried and not is_users_module(package):
            Unrepeated.names.setdefault(name, False)
        return
    SetUp.last += 1
    # A call made again counts where it was made last.
    SetUp.calls = [each for each in SetUp.calls if each[1] != text][1 - MOST_CALLS:]
    SetUp.calls.append((SetUp.last, text))
    for each in READ_BACK:
        AMBIENT.values.pop(each, None)
    SetUp.is_sent = False


def capture_set_up():
    """The unit with all calls, when there are new ones."""
    if SetUp.is_sent:
        return []
    SetUp.is_sent = True
    return [ambient_unit(UNIT_NAME, SetUp.calls)]


def load_set_up(units: list[dict]) -> list[str]:
    """Repeats the reloads of the user's modules, and returns the other calls that are due.

    Call this before variables are loaded, so that their objects get the reloaded classes.
    """
    left = []
    for unit in units:
        if unit['id'].partition(':')[2] != UNIT_NAME:
            continue
        SetUp.calls = pickle.loads(bytes(read_blob(unit['skeleton'])))
        AMBIENT.versions[UNIT_NAME] = unit['version']
        left = [text for number, text in SetUp.calls if number > SetUp.last]
        SetUp.last = max([SetUp.last] + [number for number, _ in SetUp.calls])
    reloads = [text for text in left if text.startswith(RELOAD) and is_of_own_module(text)]
    failed = make_calls(reloads)
    return [text for text in left if (text not in reloads or text in failed) and may_repeat(text)]


def may_repeat(text: str) -> bool:
    """The user's own functions may write files. Up to release 0.4.0, their calls were saved."""
    module = module_of(text.removeprefix(RELOAD))
    if module in not_imported():
        return False
    if text.startswith(RELOAD) or not is_saved_with_module(text):
        return True
    Unrepeated.moved.append(f'{module}.{name_of_call(text)}')
    return False


def name_of_call(text: str) -> str:
    return ast.unparse(callee(ast.parse(text, mode='eval').body)).rpartition('.')[2]


def is_of_own_module(text: str) -> bool:
    """Whether a call reloads one of the user's modules, or runs a function of one."""
    return is_users_module(module_of(text.removeprefix(RELOAD)))


def last_own_call() -> int:
    """The number of the last such call, or 0."""
    return next((number for number, text in reversed(SetUp.calls) if is_of_own_module(text)), 0)


def note_failed_calls(failed: dict[str, str]) -> None:
    for text, error in failed.items():
        name = name_of_call(text)
        Problems.others.setdefault(f'the call of {name}() failed in this new process', error)


def make_calls(texts: Iterable[str]) -> dict[str, str]:
    """Returns the calls that failed, with their errors."""
    failed = {}
    for text in texts:
        try:
            eval(text, HELPER.shell.user_ns)
        except Exception as error:
            failed[text] = error_text(error)
    if texts:
        give_settings_again()
    return failed


def forget_set_up():
    """A fresh look: all calls are to be sent, or made, again."""
    SetUp.is_sent = not SetUp.calls
    SetUp.last = 0
