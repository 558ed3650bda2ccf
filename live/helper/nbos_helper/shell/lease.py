"""What happens to the cards before and after a cell, and the agent's requests about them."""

from __future__ import annotations

import contextlib
import functools
import os
import threading
from collections.abc import Callable, Iterator
from typing import Any

from ..gpu.blocked import is_blocked, waits_in_driver
from ..gpu.caches import empty_caches, handle_trim
from ..gpu.cards import CARDS
from ..gpu.checkpointer import living
from ..gpu.children import number_gpus_in_children
from ..gpu.commands import Commands, watch_commands
from ..gpu.guard import GUARD, HAD_NONE, GpuNeeded
from ..gpu.imports import GPU_IMPORTS
from ..gpu.kept_workers import follow_lease
from ..gpu.memory_cap import MEMORY_CAP
from ..gpu.parking import Parking, measure, prepare, unparked
from ..gpu.room import load_stand_in
from ..gpu.second_gpu import SecondGpu
from ..gpu.stand_in import AVAILABLE_MEMORY
from ..gpu.torch_settings import DefaultDevice
from ..gpu.tracebacks import LAST_TRACEBACK
from ..gpu.unleased import Unleased
from ..kernel import HELPER, no_interrupts, no_output
from ..need.check import why_gpu
from ..need.reach import cards_needed, cards_reached, names_in
from ..notes import say, tell_agent
from ..process.ambient import import_waiting
from ..process.recorded import REGISTRY
from .activity import activity
from .backlog import BACKLOG
from .magics import code_without_hints
from .records import copy_off_cards, cuda_facts, save_beside_cell

BROKEN = (
    'a CUDA error (%s) has made this process unusable. The next cell runs in a new process, with '
    'the variables as they were before %s.'
)
HIDDEN_IN_CONTAINER = (
    'this cell took no GPU, so nvidia-smi may list none in this container. '
    'Begin the cell with %%gpus 1 to see one.'
)


def lend(request: dict) -> None:
    CARDS.lend(request.get('devices') or (), request.get('spare') or ())
    load_stand_in()


def end_lease() -> None:
    """A thread or a widget that starts CUDA between cells finds no card."""
    GPU_IMPORTS.is_in_cell = False
    GUARD.disarm()
    if CARDS.lease or CARDS.home:
        CARDS.end_lease()


@contextlib.contextmanager
def lent_for(update: dict) -> Iterator[None]:
    lend(update)
    try:
        yield
    finally:
        CARDS.look(may_have_tried=not CARDS.lease)
        end_lease()


@contextlib.contextmanager
def in_callback(message: dict) -> Iterator[None]:
    """A widget's message names GPUs if the agent has held it back until there was a lease."""
    lease = (message.get('metadata') or {}).get('nbos')
    is_lent = isinstance(lease, dict) and lease.get('devices') and HELPER.cell is None
    Unleased.callbacks.append(threading.current_thread())
    BACKLOG.before_user_code()
    try:
        with lent_for(lease) if lease and is_lent else contextlib.nullcontext():
            yield
    except GpuNeeded as error:
        tell_agent('nbos_gpu', cuda_facts())
        say('gpu', str(error))
    finally:
        Unleased.callbacks.remove(threading.current_thread())


def prepare_cards(cell: dict) -> None:
    lend(cell)
    if CARDS.lease and 'isMetered' in cell:
        Unleased.has_had_gpu = True
        CARDS.is_metered = cell['isMetered']
        CARDS.home = CARDS.lease if cell.get('isShared') else ()
        MEMORY_CAP.set(cell.get('limitMb'))
        MEMORY_CAP.is_in_cell = True
    HELPER.copy_bytes = cell.get('copyBytes', HELPER.copy_bytes)
    CARDS.notes += cell.get('notes') or ()
    Parking.refusal = ''
    GPU_IMPORTS.is_in_cell = True
    number_gpus_in_children()
    follow_lease()
    # The agent has asked for no load if no variable needs these modules.
    if GPU_IMPORTS.waiting and CARDS.lease:
        with no_interrupts(), no_output(), HELPER.shell.builtin_trap:
            import_waiting()
    DefaultDevice.begin_cell()


def begin_on_cards(code: str) -> None:
    BACKLOG.begin_cell(REGISTRY, code)
    SecondGpu.code = code
    Commands.exit_code = 0
    AVAILABLE_MEMORY.forget()
    if LAST_TRACEBACK.cell_begins(code):
        empty_caches('a later cell')
    elif LAST_TRACEBACK.is_in_use and LAST_TRACEBACK.loss and 'debug' in code:
        say('gpu', LAST_TRACEBACK.loss)
    if HELPER.cell.get('onDemand'):
        GUARD.begin(code, CARDS.has_started)
        if 'nvidia-smi' in code and HELPER.kernel.nbos_limits is not None:
            CARDS.notes.append(HIDDEN_IN_CONTAINER)


def end_on_cards(reply: dict) -> None:
    """The lease ends only when the cards have finished the cell's work."""
    had_driver = CARDS.driver is not None
    CARDS.look(may_have_tried=not CARDS.lease)
    if GUARD.end(reply, has_loaded_driver=CARDS.driver is not None and not had_driver):
        CARDS.notes.append(HAD_NONE)
    CARDS.notes += SecondGpu.notes(len(CARDS.lease), reply, HELPER.shell.user_ns)
    if Commands.exit_code and CARDS.lease and CARDS.home:
        reply['nbos_exit_code'] = Commands.exit_code
    with contextlib.suppress(Exception):
        LAST_TRACEBACK.cell_ended(HELPER.shell.user_ns)
    CARDS.synchronize()
    MEMORY_CAP.is_in_cell = False
    MEMORY_CAP.set(None)
    if not CARDS.error:
        return
    since = f'cell {BACKLOG.cells[0]}' if BACKLOG.cells else 'this cell'
    lost = [each['name'] for each in HELPER.unreplicated if not each.get('isGone')]
    CARDS.notes.append(BROKEN % (CARDS.error, since) + (
        f' Not saved, and so lost: {", ".join(lost)}.' if lost else ''))
    # Kernels run behind the Python code, so the cell itself may not have noticed.
    if reply['status'] == 'ok':
        message = 'CUDA error: ' + CARDS.error
        reply.update(status='error', ename='RuntimeError', evalue=message, traceback=[message])


def handle_needs(content: dict) -> dict:
    code = code_without_hints(content['code'])
    if not content.get('onDemand'):
        cards = max(cards_needed(REGISTRY, code), int(BACKLOG.may_need_cards(REGISTRY)))
        # Apply the same test as for on-demand GPUs, so that a cell that asked for no GPU gets one
        # only if its code needs it.
        return {'cards': cards if cards and reason_for_gpu(code) else 0}
    reason = reason_for_gpu(code)
    cards = max(1, cards_reached(REGISTRY, names_in(code))) if reason else 0
    return {'cards': cards, 'reason': reason}


def reason_for_gpu(code: str) -> str:
    if GUARD.has_missed(code):
        return 'it looked for one when it last ran'
    return why_gpu(code, lambda: [each.text() for each in activity(REGISTRY.idle_workers)])


def handle_check(content: dict) -> dict:
    with lent_for(content):
        finds = CARDS.finds_cards()
    return {'finds': finds, 'gpu': cuda_facts()}


def handle_copy(content: dict) -> dict:
    copy_off_cards()
    return {'gpu': cuda_facts()}


def handle_park(content: dict) -> dict:
    if content.get('isBesideCell'):
        try:
            save_beside_cell()
        except Exception:
            return {'state': 'refused', 'reason': 'its values on the GPU could not be saved first'}
    return prepare(content['isInCell'])


def handle_measure(content: dict) -> dict:
    Parking.parks_exportable = content.get('parksExportable', True)
    return {**measure(content.get('heldMb', 0)), 'isInCallback': bool(Unleased.callbacks),
            'unsaved': BACKLOG.need()}


def handle_restore(content: dict) -> dict:
    """Shows the cards for the restore, in case the driver reads the environment again."""
    lend(content)
    if content.get('isLate'):
        # The running cell gets the lease, and its text does not show what it touches.
        follow_lease()
        GUARD.remember()
        GUARD.disarm()
        BACKLOG.reached |= set(REGISTRY.units)
        BACKLOG.copies = None
        HELPER.verified, HELPER.foreign = False, True
    return {}


def handle_unparked(content: dict) -> dict:
    unparked(content)
    if 'refusal' not in content and HELPER.cell is None:
        end_lease()
    return {}


def handle_blocked(content: dict) -> dict:
    has_parked_child = any(pid != os.getpid() for pid in living(content.get('parked') or ()))
    shells = [threading.main_thread(), *Unleased.callbacks]
    return {'isBlocked': has_parked_child or is_blocked(),
            'isShellBlocked': waits_in_driver(shells, in_doubt=False)}


def handle_limit(content: dict) -> dict:
    if MEMORY_CAP.is_in_cell:
        MEMORY_CAP.set(content['limitMb'])
    return {}


def not_while_parked(do_inspect: Callable) -> Callable:
    """Help on a tensor shows its values, and would block until the next cell with a GPU."""

    @functools.wraps(do_inspect)
    def inspect(code: str, *arguments: Any, **named: Any) -> Any:
        if CARDS.is_parked and (BACKLOG.cells or cards_needed(REGISTRY, code) > 0):
            return {'status': 'ok', 'found': False, 'data': {}, 'metadata': {}}
        return do_inspect(code, *arguments, **named)

    return inspect


def add_gpu_requests(answering: Callable) -> None:
    kernel = HELPER.kernel
    kernel.shell_handlers['nbos_needs_request'] = answering(handle_needs)
    kernel.shell_handlers['nbos_check_request'] = answering(handle_check)
    kernel.shell_handlers['nbos_copy_request'] = answering(handle_copy)
    # On the control channel, because the shell may be hashing, or blocked in a call of CUDA.
    kernel.control_handlers['nbos_park_request'] = answering(handle_park)
    kernel.control_handlers['nbos_restore_request'] = answering(handle_restore)
    kernel.control_handlers['nbos_measure_request'] = answering(handle_measure)
    kernel.control_handlers['nbos_unparked_request'] = answering(handle_unparked)
    kernel.control_handlers['nbos_blocked_request'] = answering(handle_blocked)
    kernel.control_handlers['nbos_limit_request'] = answering(handle_limit)
    kernel.control_handlers['nbos_trim_request'] = answering(handle_trim)
    kernel.do_inspect = not_while_parked(kernel.do_inspect)
    watch_commands()
