"""Runs programs on a plain kernel, and on one that stays, one that moves and one that is killed.

    compare.py random FIRST_SEED COUNT     generated training programs
    compare.py FILE…                       notebooks, whose cells begin with `# %%`

Prints one line for each program, and exits with 1 if one of them differs. The kernel that stays and
the one that moves must show exactly what the plain one shows. The killed one may raise
NotCarriedError where a pin had announced it. After a generated program, the kernel that stays
undoes to a random cell, and must show the same again from there.
"""

import copy
import functools
import json
import os
import random
import re
import subprocess
import sys
from collections.abc import Collection

from forked_kernels import KernelDied, Zygote
from programs import program

# All that the random programs load. One more import would make the helper list all modules again.
TORCH = ('numpy.random', 'torch', 'torch._dynamo', 'torch.utils.checkpoint',
         'torch._subclasses.schema_check_mode')
# PyTorch imports these, and no random program uses them. The helper need not watch them.
UNUSED = frozenset(('sympy', 'mpmath'))


class Differs(Exception):
    pass


class Log:
    """The units of a kernel, and which versions each of its processes has."""

    def __init__(self):
        self.units, self.count, self.known = {}, 0, {}
        self.is_pinned = False
        # The results must be equal even if a crash ends a process that has these caveats.
        self.moves_despite = {'cache', 'setting', 'state'}
        self.notes, self.moves = '', 0
        # The reason of every pin so far.
        self.pins: tuple[str, ...] = ()
        self.deltas, self.undo = (), 'no undo'

    def branch(self) -> 'Log':
        """The log as it is now, for processes that have nothing yet."""
        other = copy.copy(self)
        other.units, other.known = dict(self.units), {}
        return other

    def run(self, kernel, code):
        self.bring_up(kernel)
        self.count += 1
        result = kernel.ask('run', code, self.count)
        self.append(kernel, result['delta'])
        self.deltas += (result['delta'],)
        if re.search('could not be (followed|restored)|cannot be read', result['notes']):
            raise Differs(result['notes'])
        return result

    def append(self, kernel, delta):
        self.units.update((unit['id'], unit) for unit in delta['units'])
        for unit in delta['dropped']:
            self.units.pop(unit, None)
        self.known[kernel] = dict(self.units)
        held = [each for each in delta['unreplicated'] if not each.get('isGone')]
        self.is_pinned = bool(set(delta.get('pinKinds', ())) - self.moves_despite or held)
        self.pins += tuple(each for each in delta['pinned'] if each not in self.pins)

    def bring_up(self, kernel):
        known = self.known.get(kernel, {})
        units = [unit for key, unit in self.units.items() if known.get(key) is not unit]
        dropped = [key for key in known if key not in self.units]
        if units or dropped:
            update = {'reset': False, 'units': units, 'dropped': dropped, 'count': self.count}
            failed = kernel.ask('apply', update)
            if failed:
                raise Differs(f'before cell {self.count + 1}: {failed}')


def run_plain(zygote, cells):
    zygote.empty()
    kernel = zygote.kernel()
    try:
        return [kernel.ask('run', code, at + 1) for at, code in enumerate(cells)]
    finally:
        kernel.stop()


def check(zygote: Zygote, cells: list[str], plain: list[dict], way: str,
          kills: Collection[int] = (), log: Log | None = None, undoes: bool = False) -> list[Log]:
    """Runs the cells that `log` lacks; returns the log before each of them, and after the last."""
    if log is None:
        zygote.empty()
        log = Log()
    logs, has_lost = [], False
    kernels = [zygote.kernel() for _ in range(2 if way == 'moves' else 1)]
    try:
        for at, code in list(enumerate(cells))[log.count:]:
            logs.append(log.branch())
            if way == 'moves' and at > 0 and not log.is_pinned:
                kernels.reverse()
                log.moves += 1
            elif at in kills:
                if kernels[0] in log.known:
                    kernels.pop().stop()
                    kernels.append(zygote.kernel())
                has_lost |= log.is_pinned
            result = log.run(kernels[0], code)
            if result['text'] != plain[at]['text']:
                if has_lost and log.pins and result['text'].endswith('raised NotCarriedError\n'):
                    break
                raise Differs(
                    f'cell {at + 1} on a kernel that {way}:\n{code}\n'
                    f'-- plain:\n{plain[at]["text"]}{plain[at]["error"]}\n'
                    f'-- here:\n{result["text"]}{result["error"]}\n-- notes:\n{log.notes}')
            log.notes += result['notes']
        if undoes:
            check_undo(zygote, kernels, cells, plain, [*logs, log])
        return [*logs, log]
    finally:
        for kernel in kernels:
            kernel.stop()


@functools.cache
def planner() -> subprocess.Popen:
    script = os.path.join(
        os.path.dirname(__file__), '../../../dist/test/system/training/undo-planner.js')
    return subprocess.Popen(
        ['node', script], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def check_undo(zygote: Zygote, kernels: list, cells: list[str], plain: list[dict],
               logs: list[Log]) -> None:
    """Undoes as the agent's plan says, to a state that was saved whole, and runs on from there."""
    log = logs[-1]
    whole = [at for at in range(1, len(cells)) if not logs[at].is_pinned]
    if not whole:
        return
    to = random.Random(cells[0]).choice(whole)
    late = kernels[0].ask('collect')
    if late:
        log.append(kernels[0], late)
    question = json.dumps({'deltas': log.deltas, 'late': late, 'to': to})
    print(question, file=planner().stdin, flush=True)
    plan = json.loads(planner().stdout.readline())
    log.append(None, plan['delta'])
    log.undo = 'undone in a new process' if plan['replacesProcesses'] else 'undone in place'
    if plan['replacesProcesses']:
        kernels.insert(0, zygote.kernel())
    for at in range(to, len(cells)):
        result = log.run(kernels[0], cells[at])
        if result['text'] != plain[at]['text']:
            raise Differs(
                f'cell {at + 1}, {log.undo} to cell {to}:\n{cells[at]}\n'
                f'-- plain:\n{plain[at]["text"]}\n-- here:\n{result["text"]}{result["error"]}')


def compare(programs, libraries, unwatched=frozenset()):
    """`programs`: (name, cells, cells before which the kernel is killed, whether it is a file)."""
    plain_zygote, zygote = Zygote(libraries, True), Zygote(libraries, False, unwatched)
    failures = 0
    try:
        for name, cells, kills, is_file in programs:
            plain = run_plain(plain_zygote, cells)
            try:
                errors = [each['error'] for each in plain if each['error'] != 'None']
                if errors and is_file:
                    raise Differs(f'on the plain kernel: {errors}')
                stayed = check(zygote, cells, plain, 'stays', undoes=not is_file)
                # Until it is killed, a kernel stays. Only a notebook's files cannot be rewound.
                until_killed = None if is_file else stayed[kills[0]]
                check(zygote, cells, plain, 'is killed', kills, until_killed)
                moved = check(zygote, cells, plain, 'moves')[-1]
                named = dict.fromkeys(each.partition(': ')[0] for each in moved.pins)
                notes = re.findall(r'^NotebookOS: .*?`(.+?)`', moved.notes, re.M)
                undo = '' if is_file else f'{stayed[-1].undo}, '
                print(f'{name}: {undo}{len(cells)} cells, {len(errors)} raise, '
                      f'{moved.moves} moves, '
                      f'pins or notes on {" ".join([*named, *notes]) or "none"}', flush=True)
            except (Differs, KernelDied) as difference:
                failures += 1
                print(f'{name} DIFFERS: {difference}', flush=True)
    finally:
        plain_zygote.stop()
        zygote.stop()
    return failures


def generated(first, count):
    for seed in range(first, first + count):
        draw = random.Random(seed)
        cells = program(draw)
        yield f'seed {seed}', cells, [draw.randrange(1, len(cells))], False


def compare_files(paths):
    """A first line `# loaded: a b` names libraries that are imported before the first cell."""
    by_libraries = {}
    for path in paths:
        with open(path) as file:
            head, *cells = re.split(r'^# %%.*\n', file.read(), flags=re.M)
        name = path.rpartition('/')[2].removesuffix('.py')
        libraries = tuple(head.partition('# loaded:')[2].partition('\n')[0].split())
        by_libraries.setdefault(libraries, []).append((name, cells, range(1, len(cells)), True))
    return sum(compare(programs, libraries) for libraries, programs in by_libraries.items())


if __name__ == '__main__':
    if sys.argv[1] == 'random':
        sys.exit(compare(generated(int(sys.argv[2]), int(sys.argv[3])), TORCH, UNUSED) > 0)
    sys.exit(compare_files(sys.argv[1:]) > 0)
