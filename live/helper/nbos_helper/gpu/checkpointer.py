"""The program that parks and restores a kernel's processes from outside.

A thread that calls CUDA in a parked process blocks, perhaps with the GIL, so a process cannot
restore itself. The agent runs this file beside the kernel, with a JSON order as its argument. It
prints an empty line before it changes anything, and a JSON answer at the end. It must import only
the standard library.
"""

from __future__ import annotations

import contextlib
import ctypes
import glob
import json
import os
import signal
import sys
import time
from collections.abc import Sequence

NAME = 'libcuda.so.1'
# The first driver that can park on this processor, and the CUDA version that it reports.
LEAST_DRIVER, LEAST_CUDA = (595, 13020) if os.uname().machine == 'aarch64' else (575, 12090)
OLD_DRIVER = f'parking needs driver {LEAST_DRIVER} or later'
NO_ROOM = 'the host or the container has too little free memory'
EXPORTABLE = 'it has exportable memory, which this driver has failed to restore in a trial'
# The marks of the libcuda.so.1 stand-in for what a checkpoint cannot handle.
UNSUPPORTED = {
    b'nbos-managed-memory': 'has managed memory',
    b'nbos-ipc-memory': 'has shared GPU memory with another process',
    b'nbos-profiler': "has started NVIDIA's profiler",
}
INVALID_VALUE = 1
OUT_OF_MEMORY = 2
# A program that keeps forking must not keep this one busy.
MOST_ROUNDS = 10
# Time for a SIGSTOP to reach the threads that run on other CPUs.
STOP_S = 0.01
# The longest wait for parent processes to act on SIGSTOP before their children get the signal.
PARENTS_S = 1
# A call fails for a process that is exiting, which may take this long to disappear.
EXIT_S = 1


class CheckpointArguments(ctypes.Structure):
    """The 64 bytes that each checkpoint call takes: a timeout in ms, or pairs and their count."""

    _fields_ = [('first', ctypes.c_uint64), ('count', ctypes.c_uint32),
                ('rest', ctypes.c_char * 52)]


def read(path: str) -> bytes:
    """Empty for a file of a process that has ended."""
    with contextlib.suppress(OSError), open(path, 'rb') as file:
        return file.read()
    return b''


def has_thread(pid: int, prefix: bytes) -> bool:
    """The first thread does not count, since it has the name of the program."""
    paths = set(glob.glob(f'/proc/{pid}/task/*/comm')) - {f'/proc/{pid}/task/{pid}/comm'}
    return any(read(path).startswith(prefix) for path in paths)


def uses_cuda(pid: int) -> bool:
    """Whether the process has threads of the driver, such as cuda-EvtHandlr.

    A mapped library proves nothing: workers inherit or import it. Threads are not inherited.
    """
    return has_thread(pid, b'cuda')


def has_communicator(pid: int) -> bool:
    """Whether the process has an NCCL communicator.

    `DataParallel` and JAX use NCCL without a process group, so this looks for NCCL's shared memory,
    which reveals most communicators, and for PyTorch's NCCL threads.
    """
    return b'/dev/shm/nccl-' in read(f'/proc/{pid}/maps') or has_thread(pid, b'pt_nccl_')


def has_exportable_memory(pid: int) -> bool:
    """Whether the process has GPU memory that could be exported to another process.

    The libcuda.so.1 stand-in marks such a process. Without the stand-in, this looks for JAX and for
    PyTorch's expandable segments, which create such memory.
    """
    maps = read(f'/proc/{pid}/maps')
    if b'/gpu-room.so' in maps:
        return b'nbos-exportable-memory' in maps
    own = b' '.join(os.environb.values()) if pid == os.getpid() else read(f'/proc/{pid}/environ')
    return b'xla_cuda_plugin' in maps or b'expandable_segments:True' in own


def unsupported_use(pid: int) -> str:
    maps = read(f'/proc/{pid}/maps')
    return next((text for mark, text in UNSUPPORTED.items() if mark in maps), '')


def stat_of(pid: int) -> list[bytes]:
    """The fields after the program's name: state, parent, and so on."""
    return read(f'/proc/{pid}/stat').rpartition(b')')[2].split()


def is_stopped(pid: int) -> bool:
    return stat_of(pid)[:1] in ([b'T'], [b't'])


def start_time(pid: int) -> int:
    """Tells a process from a later one with its pid. 0 once an exit has freed its memory."""
    fields = stat_of(pid)
    return int(fields[19]) if fields and int(fields[20]) > 0 else 0


def identified(pids: Sequence[int]) -> list[list[int]]:
    return [[pid, start_time(pid)] for pid in pids]


def living(processes: Sequence[Sequence[int]]) -> list[int]:
    return [pid for pid, started in processes if start_time(pid) == started != 0]


def tree_of(roots: Sequence[int]) -> list[int]:
    """The roots and their descendants, parents first, without this process."""
    children: dict[int, list[int]] = {}
    for pid in map(int, filter(str.isdigit, os.listdir('/proc'))):
        for parent in stat_of(pid)[1:2]:
            children.setdefault(int(parent), []).append(pid)
    found = list(roots)
    for pid in found:
        found += (child for child in children.pop(pid, ()) if child not in roots)
    return [pid for pid in found if pid != os.getpid()]


def send(pids: Sequence[int], number: int) -> None:
    for pid in pids:
        with contextlib.suppress(OSError):
            os.kill(pid, number)


def can_checkpoint(library: ctypes.CDLL) -> bool:
    """Driver 570 has the calls too, but they fail when some GPUs of the host are hidden."""
    version = ctypes.c_int()
    library.cuDriverGetVersion(ctypes.byref(version))
    return version.value >= LEAST_CUDA and hasattr(library, 'cuCheckpointProcessCheckpoint')


def call(name: str, pid: int, first: int = 0, count: int = 0) -> int:
    """Returns the driver's error or 0. A process that has ended meanwhile is no error."""
    library = ctypes.CDLL(NAME)
    # This makes no context. If it fails, the checkpoint call reports what matters.
    library.cuInit(0)
    function = getattr(library, 'cuCheckpointProcess' + name)
    code = function(pid, ctypes.byref(CheckpointArguments(first, count)))
    deadline = time.monotonic() + EXIT_S
    while code and start_time(pid) and time.monotonic() < deadline:
        time.sleep(STOP_S)
    return code if start_time(pid) else 0


def check() -> dict:
    """Whether the driver can park at all."""
    try:
        reason = '' if can_checkpoint(ctypes.CDLL(NAME)) else OLD_DRIVER
    except OSError as error:
        reason = str(error)
    return {'state': 'refused' if reason else 'done', 'reason': reason}


def why_not_park(pids: Sequence[int], parks_exportable: bool) -> str:
    for pid in pids:
        if has_communicator(pid):
            return f'its process {pid} has an NCCL communicator'
        if is_stopped(pid):
            return f'its process {pid} is stopped'
        if unsupported := unsupported_use(pid):
            return f'its process {pid} {unsupported}'
        if not parks_exportable and has_exportable_memory(pid):
            return EXPORTABLE
    return ''


def inspect(pid: int, mark: str, held_mb: int, parks_exportable: bool, cgroups: str) -> dict:
    """Checks from outside whether the kernel `pid` can be parked.

    Used instead of parking.py while the kernel holds its GIL and waits for GPU memory. The kernel's
    background jobs have `mark` in their environment. `cgroups` is the source code of the helper's
    cgroups module.
    """
    jobs = [int(each) for each in os.listdir('/proc')
            if each.isdigit() and f'{mark}\0'.encode() in read(f'/proc/{each}/environ')]
    roots = tree_of([pid, *jobs])
    limits: dict = {}
    exec(cgroups, limits)
    reason = why_not_park(list(filter(uses_cuda, roots)), parks_exportable) or check()['reason']
    if not reason and held_mb << 20 > limits['host_room'](is_parking=True):
        reason = NO_ROOM
    return {'state': 'refused' if reason else 'done', 'reason': reason, 'roots': roots}


def stop_in_order(pids: Sequence[int]) -> None:
    """Stops each process only after its parent has stopped. `pids` lists parents first.

    A shell that has yet to act on its own SIGSTOP would see its foreground job stop, and would take
    the terminal back from that job.
    """
    deadline = time.monotonic() + PARENTS_S
    signalled: set[int] = set()
    for pid in pids:
        for parent in signalled.intersection(map(int, stat_of(pid)[1:2])):
            while stat_of(parent)[:1] in ([b'R'], [b'S']) and time.monotonic() < deadline:
                time.sleep(STOP_S)
        send([pid], signal.SIGSTOP)
        signalled.add(pid)


def stop_others(roots: Sequence[int], known: Sequence[int]) -> list[int]:
    """Stops the processes without CUDA, which could else start it before the agent pauses them."""
    stopped: list[int] = []
    for _ in range(MOST_ROUNDS):
        skipped = {*known, *stopped}
        others = [pid for pid in tree_of(roots)
                  if pid not in skipped and not uses_cuda(pid) and not is_stopped(pid)]
        if not others:
            break
        stop_in_order(others)
        stopped += others
        time.sleep(STOP_S)
    # The driver needs a running thread in each process that it parks.
    send(list(filter(uses_cuda, stopped)), signal.SIGCONT)
    return stopped


def park(roots: Sequence[int], known: Sequence[int], lock_ms: int, stops: bool = False,
         earlier: Sequence = ()) -> dict:
    """Parks all users of CUDA below `roots`, or none. The processes in `known` have started it.

    `earlier` lists the processes that are parked already.
    """
    stopped = stop_others(roots, known) if stops else []
    users = [pid for pid in tree_of(roots) if pid in known or uses_cuda(pid)]
    users = [pid for pid in users if pid not in living(earlier)]
    answer = check() if users else {'state': 'done'}
    if answer['state'] == 'done':
        answer = checkpoint(users, lock_ms)
    if answer['state'] == 'done':
        return {**answer, 'parked': identified(users), 'stopped': identified(stopped)}
    send(stopped[::-1], signal.SIGCONT)
    return answer


def checkpoint(pids: Sequence[int], lock_ms: int) -> dict:
    """Locks all before the first checkpoint, because a lock is cheap to undo."""
    deadline = time.monotonic() + lock_ms / 1000
    for at, pid in enumerate(pids):
        code = call('Lock', pid, max(1, int((deadline - time.monotonic()) * 1000)))
        if code != 0:
            return undone([], pids[:at], f'the driver did not lock it (CUDA error {code})')
    for at, pid in enumerate(pids):
        code = call('Checkpoint', pid)
        if code != 0:
            reason = f'the driver did not checkpoint it (CUDA error {code})'
            return {**undone(pids[:at], pids, reason), 'mayBeDamaged': True}
    return {'state': 'done'}


def undone(parked: Sequence[int], locked: Sequence[int], reason: str) -> dict:
    return {'state': 'failed' if bring_back(parked, locked) else 'refused', 'reason': reason}


def bring_back(parked: Sequence[int], locked: Sequence[int], pairs: Sequence = ()) -> int:
    """Returns the first error. No process may allocate before the memory of all is back."""
    digits = ''.join(uuid[-36:].replace('-', '') for pair in pairs for uuid in pair)
    held = ctypes.create_string_buffer(bytes.fromhex(digits))
    address = ctypes.addressof(held) if pairs else 0
    restores = (call('Restore', pid, address, len(pairs)) for pid in parked)
    unlocks = (call('Unlock', pid) for pid in locked)
    return next(filter(None, restores), 0) or next(filter(None, unlocks), 0)


def with_other_gpus(pairs: Sequence) -> list:
    """The driver wants a pair for every GPU that it shows, also those that the agent leaves out."""
    library, count = ctypes.CDLL(NAME), ctypes.c_int()
    library.cuInit(0)
    library.cuDeviceGetCount(ctypes.byref(count))
    named = {old[-36:].replace('-', '') for old, _ in pairs}
    uuids = [ctypes.create_string_buffer(16) for _ in range(count.value)]
    shown = [uuid.raw.hex() for device, uuid in enumerate(uuids)
             if library.cuDeviceGetUuid_v2(uuid, device) == 0]
    return [*pairs, *([uuid, uuid] for uuid in shown if uuid not in named)]


def restore(parked: Sequence, stopped: Sequence = (), pairs: Sequence = ()) -> dict:
    """`pairs`: the old and the new UUID of each of the agent's cards; none for the same cards."""
    pids = living(parked)
    # The driver would wait forever for a job that its user has stopped meanwhile.
    asleep = list(filter(is_stopped, pids))
    send(asleep, signal.SIGCONT)
    all_pairs = pairs and with_other_gpus(pairs)
    code = bring_back(pids, pids, all_pairs)
    # By some reports the driver refuses a GPU that was hidden from the parked process.
    if code == INVALID_VALUE and len(all_pairs) > len(pairs):
        code = bring_back(pids, pids, pairs)
    send(asleep, signal.SIGSTOP)
    send(living(stopped)[::-1], signal.SIGCONT)
    if code == 0:
        return {'state': 'done'}
    cause = 'out of memory' if code == OUT_OF_MEMORY else f'CUDA error {code}'
    return {'state': 'failed', 'reason': f'the driver did not restore it ({cause})'}


def main(action: str, limit_ms: int, **order: object) -> None:
    # Ends a hanging call even if the agent is gone.
    signal.alarm(limit_ms // 1000 + 2)
    os.environ.pop('CUDA_VISIBLE_DEVICES', None)
    print(flush=True)
    actions = {'check': check, 'inspect': inspect, 'park': park, 'restore': restore}
    print(json.dumps(actions[action](**order)))


if __name__ == '__main__':
    main(**json.loads(sys.argv[1]))
