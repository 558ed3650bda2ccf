"""Decides whether a cell may run without a GPU. In doubt it may not."""

from __future__ import annotations

import abc
import gc
import logging
import re
import sys
import types
from collections.abc import Callable, Iterator

from ..cell_names import READ_CHARACTERS, starts_magic
from ..kernel import HELPER
from ..naming import loaded, module_names, type_name
from ..process.attached import ModuleValues, attached_values
from ..process.libraries import Changes, is_users
from ..process.recorded import REGISTRY
from ..wire import Absent
from .chores import check_autoreload, is_autoreloads
from .known import ACCELERATORS, MayUseGpu, is_known
from .reach import cards_reached
from .source import Cell, has_no_python, is_kernels, mentions_in, syntax_tree
from .walk import ABSENT, Walk, ancestors, class_names, imported

# Places of process/attached.py whose values only a GPU library calls, or that a name leads to.
UNCALLED_PLACES = frozenset((
    'operators of torch.library', 'open contexts of torch', 'global state of Keras', 'magics',
    'values of own modules', 'last error', 'hooks and patches of libraries',
    'values set in modules', 'formatters of pandas', 'formatters of NumPy',
))


def why_gpu(text: str, activity: Callable[[], list[str]] = list) -> str:
    """Why the cell may use a GPU, as a clause; '' if all that it can reach is known to use none."""
    # A collection would use up the time limit, and run the user's finalizers.
    was_collecting = gc.isenabled()
    gc.disable()
    try:
        check_shell(text)
        check_autoreload()
        text = with_explicit_magic(text)
        check_cell(Cell(text))
        # Python code may hand work to a thread or a child, or wait for one.
        if (running := activity()) and not has_no_python(text):
            return running[0]
    except MayUseGpu as found:
        return str(found)
    except Exception as error:
        if not is_mistyped(text):
            return f'its code could not be checked ({type(error).__name__})'
    finally:
        if was_collecting:
            gc.enable()
    return ''


def is_mistyped(text: str) -> bool:
    """IPython runs nothing of a cell that it cannot parse."""
    try:
        syntax_tree(text)
    except Exception as error:
        return isinstance(error, SyntaxError)
    return False


def check_shell(text: str) -> None:
    if len(text) > READ_CHARACTERS:
        raise MayUseGpu('it is too long to check')
    for name in ACCELERATORS:
        if name in sys.modules:
            raise MayUseGpu(f'{name} is loaded')
    if rewrites_cells():
        raise MayUseGpu('an extension of IPython rewrites cells')
    if is_debugging():
        raise MayUseGpu('the debugger is on')


def rewrites_cells() -> bool:
    shell = HELPER.shell
    rewriters = (*shell.input_transformers_cleanup, *shell.input_transformers_post,
                 *shell.input_transformer_manager.line_transforms, *shell.ast_transformers)
    return bool(shell.autocall) or not all(map(is_kernels, rewriters))


def is_debugging() -> bool:
    debugger = getattr(HELPER.kernel, 'debugger', None)
    return bool(HELPER.shell.call_pdb or getattr(debugger, 'is_started', False))


def with_explicit_magic(text: str) -> str:
    """In a cell of one line, IPython takes `ls` or `pip list` for a magic."""
    line = text.strip()
    if '\n' in line or line.split()[1:2] == ['='] or not starts_magic(text):
        return text
    if re.match(r'\S+\s+[=,]', line):
        raise MayUseGpu('it may be a magic or Python')
    return '%' + line


def check_cell(cell: Cell) -> None:
    walk, names = Walk(cell), HELPER.shell.user_ns
    for path in cell.eager_imports:
        if imported(path) is ABSENT and not is_known(path):
            raise MayUseGpu(f'it imports {path}')
    running = mentions_in(cell.running)
    walk.add_code(running, names)
    walk.add_rebound([*cell.imports, *cell.definitions], names)
    for node, base in cell.bases:
        if base[0] in running.writes or not is_quiet_base(cell, base):
            walk.add_code(mentions_in([node]), names)
    walk.finish()
    for place, value in hooks():
        walk.add(value, f'the {place}')
    for is_called in (is_always_called, lambda name: walk.has_torch and name.startswith('torch')):
        for place, value in patches(is_called):
            walk.add(value, f'the {place}')
        walk.finish()
    # A unit is saved whole, so a change to its part on the CPU reads its part on the GPU.
    if cards_reached(REGISTRY, frozenset(walk.names | walk.rebound), follows_code=False):
        raise MayUseGpu('one of its variables shares objects with a variable on a GPU')


def is_quiet_base(cell: Cell, parts: list[str]) -> bool:
    """Whether deriving from this class runs no code, as with `torch.nn.Module`."""
    first, *rest = parts
    if first in cell.definitions:
        return not rest and '__init_subclass__' not in cell.definitions and all(
            base[0] != first and is_quiet_base(cell, base)
            for node, base in cell.bases if node.name == first)
    if first in cell.imports:
        base = imported(cell.imports[first][-1])
    else:
        base = HELPER.shell.user_ns.get(first, imported(f'builtins.{first}'))
    for name in rest:
        base = module_names(base).get(name) if issubclass(type(base), types.ModuleType) else None
    return type(base) in (type, abc.ABCMeta) and all(
        '__init_subclass__' not in class_names(each) or is_known(type_name(each, '__module__'))
        for each in ancestors(base))


def hooks() -> Iterator[tuple[str, object]]:
    """What libraries, IPython or Python may call during a cell that does not name it."""
    for place, values in attached_values().items():
        if place == 'open figures':
            yield place, values
        elif place not in UNCALLED_PLACES:
            yield from ((place, each) for each in users_code(list(values.values())))
    if numpy := loaded('numpy'):
        yield 'options of NumPy', [numpy.get_printoptions(), numpy.geterrcall()]
    if pandas := loaded('pandas'):
        yield 'options of pandas', pandas.get_option('display.float_format')
    events = HELPER.shell.events.callbacks.values()
    yield 'event hooks', [each for hooked in events for each in hooked
                          if not is_kernels(each) and not is_autoreloads(each)]
    yield 'hooks of Python', [sys.gettrace(), sys.getprofile(), *users_code(gc.callbacks)]


def patches(is_called: Callable[[str], bool]) -> Iterator[tuple[str, object]]:
    """What cells have put into the modules whose code can run."""
    for (module, *_), entries in Changes.code.items():
        if is_called(module):
            yield f'patches of {module}', list(entries.values())
    for (owner, _, key), value in ModuleValues.take().items():
        if value is not Absent and any(map(is_called, re.findall(r"'([\w.]+)'", owner))):
            yield f'value set as {key}', value


def is_always_called(module: str) -> bool:
    return is_known(module) or module.startswith(('IPython', 'ipykernel'))


def users_code(values: list) -> Iterator[object]:
    """Libraries register log handlers and formatters too, and those compute nothing."""
    for each in values:
        if type(each) in (list, tuple):
            yield from users_code(each)
        elif is_users(each):
            yield each
        elif issubclass(type(each), logging.Handler):
            yield from users_code(list(vars(each).values()))
