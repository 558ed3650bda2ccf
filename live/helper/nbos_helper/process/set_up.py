"""Calls by which cells set libraries up: `tqdm.pandas()`, `alt.renderers.enable('html')`.

What such a call changes lies anywhere in the library, often where nothing can read it. A new
process repeats the few that known_calls.py allows, and names the others in a note.
"""

import ast
import contextlib
import pickle
import re
import sys
import traceback
from collections.abc import Mapping

from ..buffers.blobs import read_blob
from ..cell_names import READ_CHARACTERS, no_syntax_warnings
from ..kernel import HELPER
from ..library_tables import namespace_of
from ..loss import Loss
from ..naming import is_users_module, module_names
from ..pickling.addresses import note_source
from ..problems import noting
from ..support import ABSENT, adapter
from .ambient import AMBIENT, ambient_unit, give_settings_again
from .attached import is_call_of, watch_changes, watch_target
from .known_calls import (
    ON_OBJECTS, has_constant_arguments, imported_by, is_listed, is_repeatable, needs_no_note,
    only_looks, path_of,
)
from .links import follow_links, may_have_links
from .module_variables import IMPORTED, is_saved_with_module
from .portable import IMPORT, MOST_CHARACTERS, library_of, portable, portable_tree
from .repeated_imports import not_imported
from .set_up_search import (
    WORTH, certain_calls, is_unreadable_setting, set_up_calls, sources_run, tree_worth_reading,
    watch_targets, with_locals,
)

# Adapters that are sent again with new calls. A standby applies them after the calls, so a setting
# ends as it did here even if a call that was not found has changed it back.
SENT_AGAIN = frozenset('logging matplotlib numpy-options pandas-options shell warnings'.split())
MAX_CALLS = 200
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
    # The spec of each of the user's modules before the running cell. A reload replaces it, as
    # does an import after `del sys.modules[name]`.
    specs: dict[str, object] = {}


@adapter('unrepeated', early=True)
class Unrepeated:
    """The names of set-up calls that a new process cannot repeat. It says so once."""

    # name → whether a note has named it
    names: dict[str, bool] = {}
    # Made in an earlier process of the kernel.
    moved: set[str] = set()

    @staticmethod
    def take() -> 'list | None':
        return list(Unrepeated.names.items())[-MAX_CALLS:] or ABSENT

    @staticmethod
    def give(value: list) -> None:
        Unrepeated.names.update(value)
        Unrepeated.moved = set(Unrepeated.names)

    @staticmethod
    def take_losses() -> list[Loss]:
        if not Unrepeated.moved:
            return []
        names = [name for name, is_named in Unrepeated.names.items()
                 if name in Unrepeated.moved and not is_named]
        Unrepeated.moved = set()
        Unrepeated.names.update(dict.fromkeys(names, True))
        return [Loss('call', as_call(name)) for name in names]

    @staticmethod
    def add(name: str) -> None:
        Unrepeated.names[name] = False
        Unrepeated.moved.discard(name)

    @staticmethod
    def made_here() -> list[str]:
        return [as_call(name) for name, is_named in Unrepeated.names.items()
                if not is_named and name not in Unrepeated.moved]


def as_call(name: str) -> str:
    return name if name[0] == '%' else name + '()'


def note_set_up(code: str, failed: bool) -> None:
    """Finds the calls in a cell that has run; `failed`: it ended with an error."""
    names = HELPER.shell.user_ns
    if len(code) > READ_CHARACTERS:
        return
    error = getattr(sys, 'last_traceback', None)
    error = None if id(error) == SetUp.earlier_error else error
    sources = list(sources_run(code, names, set()))
    if any('reload(' in each or 'sys.modules' in each for each, _ in [(code, names), *sources]):
        remember_reloads(error)
    for source, its_globals in sources:
        note_source(source)
        if tree := tree_worth_reading(source):
            search(tree, with_locals(tree, its_globals), {})
    if not WORTH.search(code) and not may_have_links(code):
        return
    code, magics = CELL_MAGICS.subn('', code)
    try:
        with no_syntax_warnings():
            tree = ast.parse(HELPER.shell.transform_cell(LINE_MAGIC.sub('', code)))
    except (SyntaxError, ValueError, RecursionError, MemoryError):
        return
    # `%%capture` shows an error, but does not fail.
    until = line_of(error, bool(magics)) if failed or magics and error else sys.maxsize
    tree.body = [each for each in tree.body if each.lineno <= until]
    search(tree, names, certain_calls(tree.body, until))
    for name in follow_links(tree):
        Unrepeated.add(name)
    for node in ast.walk(tree):
        if is_call_of('setattr', node):
            # The call may stand in code that has not run, so its owner need not exist.
            with contextlib.suppress(AttributeError, LookupError, NameError):
                watch_patched(node)


def search(tree: ast.AST, names: Mapping, certain: dict[ast.Call, Mapping]) -> None:
    """`certain` has the calls that have surely run, in their order. Only those may be repeated."""
    found = dict.fromkeys(set_up_calls(tree, names))
    for call in [each for each in certain if each in found]:
        repeated = portable_tree(call, certain[call])
        if is_repeatable(repeated) and len(text := ast.unparse(repeated)) <= MOST_CHARACTERS:
            remember(text)
            del found[call]
    for call in found:
        if not needs_no_note(path_of(portable_tree(call.func, names))):
            Unrepeated.add(name_of(call, ast.unparse(call.func)))
    for node in ast.walk(tree):
        if isinstance(node, ast.Call) and is_unreadable_setting(node):
            Unrepeated.add(ast.unparse(node.func))
        watch_targets(node, names)


def name_of(call: ast.Call, function: str) -> str:
    is_magic = function.endswith('.run_line_magic')
    return f'%{getattr(call.args[0], "value", "")}' if is_magic else function


def remember_reloads(error: object) -> None:
    """A reload moves its module to the end of `sys.modules`, which so has their order."""
    broken = [frame.f_locals.get('name') for frame, _ in traceback.walk_tb(error)
              if frame.f_globals.get('__name__') == 'importlib']
    for name in [each for each in list(sys.modules) if each in SetUp.specs and each not in broken]:
        if module_names(sys.modules[name]).get('__spec__') is not SetUp.specs[name]:
            remember(ast.unparse(ast.parse(f'{RELOAD}{IMPORT % name})')))


class Patched:
    """What a cell that runs may change by `setattr`: id of the owner → its attributes before."""

    before = {}


def look_before(code):
    """Called before a cell: names that are made as it runs are not in its text."""
    Patched.before, SetUp.earlier_error = {}, id(getattr(sys, 'last_traceback', None))
    SetUp.specs = {name: each.spec for name, each in IMPORTED.items()}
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
    return (library_of(owner) is not None and only_looks(portable_tree(owner))
            and not is_saved_with_module(portable(owner)))


def watch_patched(call):
    """From now on the values are carried that `setattr(owner, name, value)` gave a library."""
    if is_patchable(call.args[0]):
        text = portable(call.args[0])
        owner = eval(text, HELPER.shell.user_ns)
        now = namespace_of(owner)
        watch_changes(text, now, Patched.before.get(id(owner), now))
    if isinstance(call.args[1], ast.Constant):
        watch_target(ast.Attribute(call.args[0], call.args[1].value))


def line_of(error: object, is_in_magic: bool) -> int:
    """The line of the cell at which it failed, or 0 if nothing ran."""
    cells = [(frame.f_code.co_filename, line) for frame, line in traceback.walk_tb(error)
             if frame.f_code.co_name == '<module>' and frame.f_globals is HELPER.shell.user_ns]
    timed = [each for each in cells if is_in_magic and each[0].startswith('<timed')]
    return (timed or cells or [('', 0)])[0][1]


def remember(text: str) -> None:
    SetUp.last += 1
    # A call made again counts where it was made last.
    SetUp.calls = [each for each in SetUp.calls if each[1] != text][1 - MAX_CALLS:]
    SetUp.calls.append((SetUp.last, text))
    for each in SENT_AGAIN:
        AMBIENT.values.pop(each, None)
    SetUp.is_sent = False


def capture_set_up():
    """The unit with all calls, when there are new ones."""
    if SetUp.is_sent:
        return []
    SetUp.is_sent = True
    return [ambient_unit(UNIT_NAME, SetUp.calls)]


def repeat_set_up(units: list[dict]) -> None:
    """Call this before variables are loaded, so that their objects get the reloaded classes."""
    for unit in units:
        if unit['id'].partition(':')[2] != UNIT_NAME:
            continue
        SetUp.calls = pickle.loads(bytes(read_blob(unit['skeleton'])))
        AMBIENT.versions[UNIT_NAME] = unit['version']
        due = [text for number, text in SetUp.calls if number > SetUp.last]
        SetUp.last = max([SetUp.last] + [number for number, _ in SetUp.calls])
        for text in due:
            repeat(text)
        if due:
            give_settings_again()


def repeat(text: str) -> None:
    """Checks the rule again, because releases up to 0.6.0 saved any call with a likely name."""
    call = ast.parse(text, mode='eval').body
    assert isinstance(call, ast.Call)
    path = path_of(call.func).removesuffix('()')
    reloaded = imported_by(call.args[0]) if text.startswith(RELOAD) and call.args else ''
    if reloaded in not_imported():
        return
    name = name_of(call, f'{path.partition(".")[0]}.{path.rpartition(".")[2]}')
    if is_users_module(reloaded) or is_repeatable(call):
        with noting(f'the call of {name}() failed in this new process'):
            eval(text, {'get_ipython': lambda: HELPER.shell})
    # Those releases did not read back the settings that hold a function of the user's.
    elif not (is_listed(path, ON_OBJECTS) or needs_no_note(path) and has_constant_arguments(call)):
        Unrepeated.names.setdefault(name, False)
        Unrepeated.moved.add(name)


def last_reload() -> int:
    """The number of the last reload of one of the user's modules, or 0."""
    return next((number for number, text in reversed(SetUp.calls) if text.startswith(RELOAD)), 0)


def forget_set_up():
    """A fresh look: all calls are to be sent, or made, again."""
    SetUp.is_sent = not SetUp.calls
    SetUp.last = 0
