"""The module `nbos` that cells can import."""

from __future__ import annotations

import sys
import time
import types

from ..cell_names import ALL_NAMES
from ..kernel import HELPER, on_main_thread
from ..notes import flush_output, say, tell_agent
from ..process.libraries import Changes
from ..room import Disk
from ..support import adapter
from .backlog import BACKLOG
from .records import write_record

GATEWAY_SECONDS = 2


class NbosUnavailable(RuntimeError):
    """The call makes no sense here, and says why."""


def user_save():
    """Saves the variables now, inside a running cell.

    What a cell has computed is saved when the cell ends. In a cell of hours, call this now and
    then: if the host is lost, the variables are as they were at the last call.

    Returns None once the variables are written down on this host; copies on other hosts follow
    at once, in the background. Raises RuntimeError outside a cell and in other threads.
    A variable for which disk or memory has no room is left out, with a warning.
    """
    if HELPER.cell is None or not HELPER.directory:
        raise NbosUnavailable('nbos.save() works inside a running cell')
    if not on_main_thread():
        raise NbosUnavailable('nbos.save() works in the main thread: others are still writing')
    name = 'save-%x' % time.time_ns()
    Changes.is_due = True
    known = set(HELPER.pins) if HELPER.cell.get('hasSaved') else set()
    HELPER.cell['hasSaved'] = True
    with Disk.insisting():
        record = write_record(name, ALL_NAMES)
    if record['delta'] is None:
        raise NbosUnavailable('nbos.save() could not save: %s' % record['error'])
    tell_agent('nbos_saved', {'record': name})
    for pin in HELPER.pins:
        if pin.kind in ('disk', 'memory') and pin not in known:
            say('variables', f'nbos.save() has left out `{pin.name}`: {pin.reason}.')


def user_verify() -> None:
    """Has another process load the saved variables and compare them, in the pause after this cell.

    Returns at once. The toolbar and `nbos.status()['saving']` show the result.
    """
    if HELPER.cell is None or not on_main_thread():
        raise NbosUnavailable('nbos.verify() works in the main thread of a running cell')
    tell_agent('nbos_verify', {})


def user_exclude(*names):
    """Keeps variables out of what is saved: `nbos.exclude('cache', 'model')`.

    Of use for what is large and quick to make again. They are lost when the kernel moves to
    another host. Returns the names that are excluded now; with no argument nothing changes.
    """
    for name in names:
        if not isinstance(name, str) or not name.isidentifier():
            raise ValueError('nbos.exclude takes names of variables as text, not %r' % (name,))
        HELPER.excluded[name] = 'excluded by nbos.exclude'
    if names:
        HELPER.foreign = True
    return sorted(HELPER.excluded)


def user_include(*names):
    """Takes back `nbos.exclude` for these names, or for all when none is given."""
    for name in names or list(HELPER.excluded):
        HELPER.excluded.pop(name, None)
    HELPER.foreign = True
    return sorted(HELPER.excluded)


@adapter('excluded', early=True)
class ExcludedNames:
    """The names kept out are part of the state themselves."""

    @staticmethod
    def take():
        return dict(HELPER.excluded)

    @staticmethod
    def give(value):
        HELPER.excluded.clear()
        HELPER.excluded.update(value)


@adapter('user-module')
class UserModuleName:
    """Whether a cell has imported the module under its own name, which is none of the units'."""

    @staticmethod
    def take():
        return HELPER.shell.user_ns.get('nbos') is sys.modules.get('nbos', HELPER)

    @staticmethod
    def give(value):
        if value:
            HELPER.shell.user_ns['nbos'] = sys.modules['nbos']
        else:
            HELPER.shell.user_ns.pop('nbos', None)


def user_output(cell=-1):
    """Shows the output of an earlier cell again, figures too.

    For when a page was closed while a cell ran: its output was kept. `cell` is the number in
    `In [n]`, or -1 for the last cell before this one, -2 for the one before that.
    """
    if HELPER.cell is None:
        raise NbosUnavailable('nbos.output() works inside a running cell')
    if not isinstance(cell, int) or cell == 0:
        raise ValueError('nbos.output takes the number of a cell, or -1 for the last one')
    # Not the shell's count: newer IPython has it one further while a cell runs.
    own = HELPER.cell.get('count', HELPER.shell.execution_count)
    count = cell if cell > 0 else own + cell
    flush_output()
    tell_agent('nbos_output', {'count': count})


def user_status():
    """This kernel's GPUs, your GPU-hours, and what is saved, as a dict.

    `gpus` is what the running cell holds on `host`, `notebook_gpus` what a cell without a hint
    takes, and `most_gpus` what one can have. `gpu_hours_used` counts all your notebooks over seven
    days; `gpu_hours_left` is None without a limit. `saving` is the state that the toolbar shows,
    such as 'saved', 'verifying' or 'failed'. These seven are None outside a cell's main thread, and
    while the gateway does not answer.

    `unreplicated` maps the names that cannot be saved to the reason, `pinned` lists why the
    kernel stays on its host, `state_bytes` is the size of what is saved, `excluded` the names
    that `nbos.exclude` keeps out. `unsaved_cells` has the numbers of the cells whose changes are
    not saved yet, because that takes long. As of the end of the last cell.
    """
    first, last = BACKLOG.cells or (1, 0)
    told = ask_gateway() or {}
    gpus, hours = told.get('gpus', {}), told.get('hours', {})
    return {
        'gpus': gpus.get('held'),
        'notebook_gpus': gpus.get('each'),
        'most_gpus': gpus.get('most'),
        'host': told.get('host'),
        'gpu_hours_used': rounded(hours.get('used')),
        'gpu_hours_left': rounded(hours.get('left')),
        'saving': told.get('variables', {}).get('saving', {}).get('state'),
        'unreplicated': {each['name']: each['reason'] for each in HELPER.unreplicated},
        'pinned': [pin.line() for pin in HELPER.pins],
        'state_bytes': HELPER.state_bytes,
        'excluded': sorted(HELPER.excluded),
        'unsaved_cells': list(range(first, last + 1)),
    }


def rounded(hours: float | None) -> float | None:
    return None if hours is None else round(hours, 3)


def ask_gateway() -> dict | None:
    """The `NotebookStatus` of `live/protocol/api/notebook-status.ts`, or None without an answer.

    The answer comes on stdin. On another channel, ipykernel would tell all clients that it is idle.
    """
    if HELPER.cell is None or not on_main_thread():
        return None
    kernel = HELPER.kernel
    asked = tell_agent('nbos_notebook', {})['header']['msg_id']
    until = time.monotonic() + GATEWAY_SECONDS
    while kernel.stdin_socket.poll(max(0, int((until - time.monotonic()) * 1000))):
        _, answer = kernel.session.recv(kernel.stdin_socket)
        if answer and answer['parent_header'].get('msg_id') == asked:
            return answer['content']
    return None


def add_user_module():
    module = types.ModuleType('nbos', 'What a notebook can ask of NotebookOS; see help(nbos).')
    for function in (user_save, user_verify, user_exclude, user_include, user_output, user_status):
        name = function.__name__[len('user_'):]
        function.__name__ = function.__qualname__ = name
        function.__module__ = 'nbos'
        setattr(module, name, function)
    module.__all__ = ['save', 'verify', 'exclude', 'include', 'output', 'status']
    module.__spec__ = importlib_spec('nbos')
    sys.modules['nbos'] = module


def importlib_spec(name):
    from importlib.machinery import ModuleSpec

    return ModuleSpec(name, None)
