"""The messages of docs/reference/helper-protocol.md, and the wrapped execute_request."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import os
import platform
import sys
import time
from collections.abc import Callable
from pathlib import Path

from ..cell_names import ALL_NAMES, names_reached
from ..load_guard import LoadGuard
from ..loss import sentences
from ..origins import Origins
from ..placeholder_uses import show_caught_uses
from ..problems import MAY_LOSE_SETTINGS, losing, noting
from ..process.recorded import REGISTRY
from ..process_tree import mark_descendants
from ..support import ON_TAKEOVER
from .activity import Background
from .ahead import Loaded, loaded_record, tell_imports
from .backlog import BACKLOG, Pauses
from ..buffers.blobs import read_blob, room_fields
from ..namespace.selection import select_units
from ..process.ambient import remember_start
from ..process.directories import NotebookFolder
from ..process.attached import remember_before
from ..process.executor_only import ExecutorOnly
from ..process.secrets import take_secrets
from ..process.history import begin_input
from ..kernel import HELPER, on_main_thread
from ..gpu.cards import CARDS, guard_environment
from ..gpu.children import add_startup_folder
from ..gpu.parking import identity
from ..gpu.room import offer_room
from ..gpu.second_gpu import SecondGpu
from ..notes import say, tell_agent
from .container_limits import ContainerLimits
from .guest_exit import end_only_cell_at_exit, without_exit_error
from .interrupts import defer_interrupts, run_interruptibly
from .leftovers import names_used_by, note_leftover_uses
from .lifetime import end_with_agent, volunteer_for_oom_killer
from .losses import Losses, mark_told, take_given
from .magics import add_magics, code_without_hints
from ..pickling.addresses import note_source
from ..packages import search_user_site
from .plain_cells import PLAIN
from .preloading import end_preloading, handle_preload
from .probes import run_probes
from .progress import load_progress
from .publishing import close_outputs_last, keep_all_output, leave_out_huge_output
from .records import TRACKER, add_record, apply_update, collect_record, cuda_facts, forget_captured
from ..process.libraries import Changes
from ..process.library_state import watch_preloaded
from ..process.set_up import Unrepeated, look_before, note_set_up
from ..process.untested import expect_imports, note_calls, opaque_losses
from ..process.world import has_uncompared, take_world_losses
from ..room import Disk
from ..sandbox import confine
from .shortcuts import can_skip_announcement, take_shortcuts
from .stop import is_users_cell, stopping_error
from .lease import (
    add_gpu_requests, begin_on_cards, end_lease, end_on_cards, in_callback, lent_for, prepare_cards,
)
from .told import Told
from .user_module import add_user_module
from .unloaded import after_update, retry_before_cell, take_unloaded_losses
from .verification import handle_compare, handle_describe, unloadable_variables

CHANGING_DEBUG_COMMANDS = ('evaluate', 'setVariable', 'setExpression', 'copyToGlobals')

NO_DIRECTORY = ('this process could not start in its directory, so check `%pwd` before you use '
                'relative paths')


def answering(handle):
    """A handler of ipykernel from a function content → content of the answer."""

    async def handler(stream, ident, parent):
        try:
            content = dict(handle(parent['content']), status='ok')
        except Exception as error:
            content = {'status': 'error', 'ename': type(error).__name__, 'evalue': str(error),
                       **room_fields(error)}
        kind = parent['header']['msg_type'].replace('_request', '_reply')
        HELPER.kernel.session.send(stream, kind, content, parent, ident=ident)

    return handler


def handle_setup(content):
    if content.get('lifeline'):
        end_with_agent(content['lifeline'])
    HELPER.key = bytes.fromhex(content['key'])
    HELPER.directory = content['directory']
    SecondGpu.host_gpus = content.get('hostGpus', 0)
    HELPER.quota_bytes = content.get('quotaBytes') or 0
    HELPER.output_bytes = content.get('outputBytes', sys.maxsize)
    HELPER.output_buffers = content.get('outputBuffers', sys.maxsize)
    for name in content.get('excluded') or ():
        HELPER.excluded.setdefault(name, 'excluded by the administrator')
    os.makedirs(os.path.join(HELPER.directory, 'spool'), mode=0o700, exist_ok=True)
    with contextlib.suppress(OSError):
        open(os.path.join(HELPER.directory, 'recording'), 'wb').close()
    for name, value in (content.get('env') or {}).items():
        os.environ[name] = value
    handle_assign(content)
    # IPython 9 picks its banner's tip with the user's generator whenever a client connects.
    HELPER.shell.enable_tip = False
    take_secrets(content.get('secrets') or {})
    enter_directory(content)
    # On the kernel, where the program of a job finds it too.
    HELPER.kernel.nbos_limits = ContainerLimits() if content.get('isContained') else None
    if not NotebookFolder.path:
        # `%cd -` must not lead to where a prewarmed process was started.
        HELPER.shell.history_manager.dir_hist[:] = [Path.cwd()]
        guard_environment()
        search_user_site()
        add_startup_folder()
        if content.get('gpuRoom'):
            offer_room(content['gpuRoom'], os.path.join(HELPER.directory, 'spool'))
        mark_descendants(content.get('tree') or {})
        if content.get('isTemporary'):
            confine(os.path.join(HELPER.directory, 'spool'))
        run_probes()
        remember_start()
        remember_before()
        PLAIN.start()
    return {
        'python': platform.python_version(),
        'platform': '%s-%s' % (sys.platform, platform.machine()),
        'packages': versions_of('numpy', 'torch', 'pandas', 'ipykernel', 'IPython'),
        'pages': TRACKER.pages,
        'identity': identity(),
        'skipsAnnouncement': can_skip_announcement(HELPER.kernel),
    }


def handle_assign(content: dict) -> dict:
    """Applies the settings that change when a process started in advance gets its kernel."""
    volunteer_for_oom_killer(is_first=bool(content.get('isTemporary') or content.get('isAhead')))
    HELPER.blobs = content['blobs']
    if content.get('notebook'):
        HELPER.shell.user_ns['__session__'] = os.environ['JPY_SESSION_NAME'] = content['notebook']
    return {}


def enter_directory(content: dict) -> None:
    with contextlib.suppress(OSError):
        os.chdir(content.get('home') or '.')
    with noting(NO_DIRECTORY):
        os.chdir(content.get('cwd') or '.')


def versions_of(*packages):
    """Installed versions, without importing anything; a package that is absent is left out."""
    from importlib import metadata

    found = {}
    for package in packages:
        with contextlib.suppress(Exception):
            found[package] = metadata.version(package)
    return found


def recording_seconds() -> float:
    """CPU time of this thread and the hashing threads. The user's threads do not count."""
    return time.thread_time() + TRACKER.hashers.cpu_seconds


def handle_collect(content):
    if content.get('all'):
        forget_captured()
    if content.get('hasMoreRoom') or content.get('isLast'):
        HELPER.verified = False
    if content.get('isLast') and not CARDS.is_parked:
        units = REGISTRY.index.notable.values()
        BACKLOG.unchecked |= {each.id for each in units if each.cards and not each.travels}
    started, progress = recording_seconds(), Background.seen
    limit = Pauses.limit(content.get('pause'))
    with Disk.insisting(bool(content.get('isLast'))):
        record = collect_record(bool(content.get('flush')), limit) or {'record': None}
    return {**record, 'gpu': cuda_facts(), 'isQuiet': Background.seen == progress,
            'cpuMs': (recording_seconds() - started) * 1000,
            'gaveWay': limit is not None and limit.has_ended_capture}


def handle_apply(update: dict) -> dict:
    if not end_preloading(update['units']):
        return {'failed': [], 'outdated': ['the preloaded imports']}
    PLAIN.forget()
    LoadGuard.is_standby = bool(update.get('isStandby'))
    with lent_for(update):
        result = apply_update(update)
    after_update(update)
    if update.get('isSuccessor'):
        result['unloadable'] = unloadable_variables()
    return {**result, 'gpu': cuda_facts()}


def handle_status(content):
    return {
        'unreplicated': HELPER.unreplicated,
        'pinned': [pin.line() for pin in HELPER.pins],
        'stateBytes': HELPER.state_bytes,
        'names': sorted(name for name, value in list(HELPER.shell.user_ns.items())
                        if not name.startswith('_') and REGISTRY.carries(name, value)),
    }


def handle_loaded(content):
    return {'record': loaded_record()}


def handle_ping(content):
    return {}


def handle_path(content):
    return {'path': sys.path}


def wrap_execute_request(original):
    """Gives a cell its execution count and devices, and remembers where its record goes."""

    async def execute_request(stream, ident, parent):
        metadata = parent.get('metadata') or {}
        cell = metadata.get('nbos')
        if not isinstance(cell, dict) or not on_main_thread():
            # Not sent by the agent as a cell: found when the kernel is idle.
            HELPER.verified, HELPER.foreign = False, True
            BACKLOG.before_user_code()
            await finished(original(stream, ident, parent))
            return
        HELPER.cell = cell
        # Programs that run a notebook name no cell, and compare what they get.
        HELPER.is_watched = 'cellId' in metadata or 'deletedCells' in metadata or 'notices' in cell
        take_given(cell.get('losses') or {})
        HELPER.is_users_cell = is_users_cell(parent['content'], cell)
        # Other requests must not use up the notes on a new process.
        HELPER.is_watched &= HELPER.is_users_cell or not Losses.is_due
        with noting('the process could not be prepared for this cell'):
            prepare_cell(cell)
        try:
            await finished(original(stream, ident, parent))
        finally:
            HELPER.cell = None
            end_lease()

    return execute_request


async def finished(result):
    """The result of a handler that may or may not be asynchronous."""
    return await result if inspect.isawaitable(result) else result


def prepare_cell(cell):
    if cell.get('all'):
        forget_captured()
    count = cell.get('count')
    if isinstance(count, int):
        begin_input(count)
        HELPER.shell.execution_count = Origins.count = count
    ExecutorOnly.install()
    prepare_cards(cell)
    has_loaded, HELPER.has_loaded = HELPER.has_loaded, False
    for callback in ON_TAKEOVER if has_loaded else ():
        callback()


def begin_cell(record):
    """From here on the cell counts as begun, also if the process is killed right now."""
    try:
        os.unlink(os.path.join(HELPER.directory, 'spool', record + '.waiting'))
    except FileNotFoundError:
        pass
    except OSError:
        # What stays says that nothing ran, and the cell would run again elsewhere.
        os._exit(1)


def take_over(code: str, cell: dict) -> dict | None:
    """Retries failed loads and prepares notes. Call before the cell's code can change the state.

    Returns the reply of a cell that must not run.
    """
    retry_before_cell()
    error = stopping_error(code, cell) if HELPER.is_users_cell else None
    if HELPER.is_watched or HELPER.is_users_cell:
        Told.waiting += sentences(Unrepeated.take_losses())
    note_new_process()
    if error is None:
        return None
    cell['isStopped'] = True
    tell_agent('error', error)
    return {'status': 'error', **error, 'execution_count': HELPER.shell.execution_count,
            'user_expressions': {}, 'payload': []}


def note_new_process() -> None:
    """Queues notes on how this process differs from the last one, for a cell of the user's."""
    if not (HELPER.is_watched or HELPER.is_users_cell):
        return
    with noting('the saved state could not be compared with this process'):
        if REGISTRY.newly_loaded or has_uncompared():
            Told.waiting += sentences(take_world_losses() + opaque_losses())
        REGISTRY.newly_loaded.clear()


def follow_cell(code: str, reply: dict) -> None:
    """Reads a cell that has run, for what a capture cannot see."""
    note_set_up(code, reply['status'] == 'error')
    names = names_used_by(code)
    note_calls(code, names)
    note_leftover_uses(names)


def marks_stop(original: Callable[..., dict]) -> Callable[..., dict]:
    """Tells our error from a user's of the same name; see live/protocol/jupyter/own-errors.ts."""

    def finish_metadata(*args: object) -> dict:
        is_stopped = HELPER.cell is not None and HELPER.cell.get('isStopped') and on_main_thread()
        return {**original(*args), **({'nbos_error': 'state-changed'} if is_stopped else {})}

    return finish_metadata


def wrap_do_execute(original):
    """Writes the cell's record once it has run, before ipykernel sends the reply."""

    @functools.wraps(original)
    async def do_execute(*args, **kwargs):
        cell = HELPER.cell if on_main_thread() else None
        is_recorded = cell is not None and bool(cell.get('record')) and HELPER.directory != ''
        code, reached = '', ALL_NAMES
        if is_recorded:
            code = code_without_hints(kwargs['code'] if 'code' in kwargs else args[0])
            with noting('changes on the GPU may be saved late'):
                reached = names_reached(code)
                begin_on_cards(code)
            with losing(MAY_LOSE_SETTINGS):
                expect_imports(code)
                watch_preloaded()
                look_before(code)
            note_source(code)
            expressions = kwargs.get('user_expressions', args[3:4] and args[3])
            PLAIN.begin_cell(code, reached is not ALL_NAMES and not expressions)
            REGISTRY.release_held()
            begin_cell(cell['record'])
            with contextlib.suppress(Exception):
                Loaded.count, Loaded.coming = len(sys.modules), []
                tell_imports(code)
        if cell is None:
            reply = await finished(original(*args, **kwargs))
        else:
            reply = await run_interruptibly(
                lambda: take_over(code, cell) or original(*args, **kwargs))
            reply = without_exit_error(reply)
        Changes.is_put_off = True
        # Showing an error calls much other code, and frees the frames of the previous one.
        if not is_recorded or reply['status'] != 'ok':
            PLAIN.forget()
        if is_recorded:
            Changes.is_due |= not PLAIN.is_running and any(mark in code for mark in '(.@')
            with losing(MAY_LOSE_SETTINGS):
                follow_cell('' if cell.get('isStopped') else code, reply)
            with noting('the GPU could not be checked after this cell'):
                end_on_cards(reply)
            note_new_process()
            with contextlib.suppress(OSError):
                add_record(reply, cell['record'], reached)
            with contextlib.suppress(Exception):
                if HELPER.kernel.nbos_limits is not None:
                    CARDS.notes += HELPER.kernel.nbos_limits.notes(reply.get('evalue'))
            with noting('a note could not be shown'):
                if HELPER.is_users_cell:
                    show_caught_uses(str(reply.get('evalue', '')))
                if HELPER.is_watched:
                    Told.waiting += sentences(mark_told(take_unloaded_losses()))
                if not cell.get('isUnseen'):
                    waiting, Told.waiting = Told.waiting, []
                    say('gpu', *CARDS.take_notes())
                    if HELPER.is_watched:
                        say('variables', *waiting)
        return reply

    return do_execute


def marks_foreign(original):
    """Comms call the user's code: what they change is looked for when the kernel is idle.

    In a subshell that code has a thread and an event loop of its own, and runs beside a capture.
    """

    def handler(stream, ident, parent):
        with contextlib.suppress(RuntimeError):
            HELPER.comm_loops.add(asyncio.get_running_loop())
        HELPER.comm_messages.append(parent)
        try:
            with in_callback(parent):
                return original(stream, ident, parent)
        finally:
            HELPER.foreign, HELPER.verified = True, False
            HELPER.comm_messages.pop()

    return handler


def marks_debugging(original: Callable[..., object]) -> Callable[..., object]:
    """Code that the user gives a debugger can change variables that the cell does not name."""

    async def handler(stream: object, ident: object, parent: dict) -> None:
        try:
            await finished(original(stream, ident, parent))
        finally:
            if parent['content'].get('command') in CHANGING_DEBUG_COMMANDS:
                HELPER.foreign, HELPER.verified = True, False

    return handler


def marks_inspecting(original: Callable[..., object]) -> Callable[..., object]:
    """Completion and help may call a property or `__dir__` of the user's objects."""

    def handler(stream: object, ident: object, parent: dict) -> object:
        PLAIN.forget()
        return original(stream, ident, parent)

    return handler


def marks_prompts(original: Callable[[str], dict]) -> Callable[[str], dict]:
    """Makes a cell that prompted for input check all variables, since pdb's commands can change
    any. Wraps `Session.msg_header`, because a wrapper of `input` would appear in tracebacks."""

    def msg_header(msg_type: str) -> dict:
        if msg_type == 'input_request':
            HELPER.foreign, HELPER.verified = True, False
        return original(msg_type)

    return msg_header


def remove_cell_recorder() -> None:
    """Unhooks the start-up file from `nbos trace recorder`, before a cell starts its thread.

    The thread would pin the kernel to its host, and the hooks would make every cell take a GPU.
    """
    events = HELPER.shell.events
    for event, hooks in events.callbacks.items():
        for hook in list(hooks):
            if getattr(hook, '__module__', '') == 'nbos_record_cells':
                events.unregister(event, hook)


def handle_select(content: dict) -> dict:
    with HELPER.lock:
        return select_units(HELPER.shell.user_ns, REGISTRY, content, read_blob)


def install():
    kernel = HELPER.kernel
    shell, control = kernel.shell_handlers, kernel.control_handlers
    shell['nbos_setup_request'] = answering(handle_setup)
    shell['nbos_apply_request'] = answering(handle_apply)
    shell['nbos_preload_request'] = answering(handle_preload)
    shell['nbos_assign_request'] = answering(handle_assign)
    shell['nbos_path_request'] = answering(handle_path)
    shell['nbos_collect_request'] = answering(handle_collect)
    shell['nbos_describe_request'] = answering(handle_describe)
    shell['nbos_select_request'] = answering(handle_select)
    shell['nbos_compare_request'] = answering(handle_compare)
    for handlers in (shell, control):
        handlers['nbos_status_request'] = answering(handle_status)
        handlers['nbos_ping_request'] = answering(handle_ping)
    control['nbos_give_way_request'] = answering(Pauses.end)
    control['nbos_loaded_request'] = answering(handle_loaded)
    control['nbos_progress_request'] = answering(lambda content: load_progress())
    add_gpu_requests(answering)
    # While a cell runs, the agent sends queries about widgets on the control channel.
    for kind in {'comm_open', 'comm_msg', 'comm_info_request'} & set(shell):
        control.setdefault(kind, shell[kind])
    shell['execute_request'] = wrap_execute_request(shell['execute_request'])
    for kind in ('comm_open', 'comm_msg', 'comm_close'):
        if kind in shell:
            shell[kind] = marks_foreign(shell[kind])
    for kind in ('complete_request', 'inspect_request'):
        shell[kind] = marks_inspecting(shell[kind])
    if 'debug_request' in control:
        control['debug_request'] = marks_debugging(control['debug_request'])
    kernel.session.msg_header = marks_prompts(kernel.session.msg_header)
    kernel.finish_metadata = marks_stop(kernel.finish_metadata)
    kernel.do_execute = wrap_do_execute(kernel.do_execute)
    # Makes the debugger skip the helper's frames, where it skips ipykernel's own.
    with contextlib.suppress(AttributeError):
        kernel.debugger.kernel_modules.append('**/nbos_helper/**')
    defer_interrupts(kernel)
    end_only_cell_at_exit()
    keep_all_output(kernel)
    close_outputs_last(kernel)
    leave_out_huge_output(kernel)
    take_shortcuts(kernel)
    remove_cell_recorder()
    add_user_module()
    add_magics()
