"""Runs programs on a plain kernel, and on one that stays, one that moves and one that is killed.

    compare.py random FIRST_SEED COUNT     generated training programs
    compare.py FILE…                       notebooks, whose cells begin with `# %%`

Prints one line for each program, and exits with 1 if one of them differs. The kernel that stays and
the one that moves must show exactly what the plain one shows. The killed one may raise
NotCarriedError where a note had announced it.
"""

import random
import re
import sys

from forked_kernels import Zygote
from programs import program

TORCH = ('numpy.random', 'torch', 'torch._dynamo', 'torch.utils.checkpoint')


class Differs(Exception):
    pass


class Log:
    """The units of a kernel, and which versions each of its processes has."""

    def __init__(self):
        self.units, self.count, self.known = {}, 0, {}
        self.is_pinned = False

    def run(self, kernel, code):
        self.bring_up(kernel)
        self.count += 1
        result = kernel.ask('run', code, self.count)
        delta = result['delta']
        self.units.update((unit['id'], unit) for unit in delta['units'])
        for unit in delta['dropped']:
            self.units.pop(unit, None)
        self.known[kernel] = dict(self.units)
        held = [each for each in delta['unreplicated'] if not each.get('isGone')]
        self.is_pinned = bool(delta['pinned'] or held)
        if 'the helper failed' in result['notes']:
            raise Differs(result['notes'])
        return result

    def bring_up(self, kernel):
        known = self.known.get(kernel, {})
        units = [unit for key, unit in self.units.items() if known.get(key) is not unit]
        dropped = [key for key in known if key not in self.units]
        if units or dropped:
            update = {'reset': not known, 'units': units, 'dropped': dropped, 'count': self.count}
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


def check(zygote, cells, plain, way, kills):
    """Returns how many cells ran in another process than the one before, and all notes."""
    zygote.empty()
    log, moves, notes, has_lost = Log(), 0, '', False
    kernels = [zygote.kernel() for _ in range(2 if way == 'moves' else 1)]
    try:
        for at, code in enumerate(cells):
            if way == 'moves' and at > 0 and not log.is_pinned:
                kernels.reverse()
                moves += 1
            elif way == 'is killed' and at in kills:
                kernels.pop().stop()
                kernels.append(zygote.kernel())
                has_lost |= log.is_pinned
                moves += 1
            result = log.run(kernels[0], code)
            if result['text'] != plain[at]['text']:
                if has_lost and notes and result['text'].endswith('raised NotCarriedError\n'):
                    break
                raise Differs(
                    f'cell {at + 1} on a kernel that {way}:\n{code}\n'
                    f'-- plain:\n{plain[at]["text"]}{plain[at]["error"]}\n'
                    f'-- here:\n{result["text"]}{result["error"]}\n-- notes:\n{notes}')
            notes += result['notes']
        return moves, notes
    finally:
        for kernel in kernels:
            kernel.stop()


def compare(programs, libraries):
    """`programs`: (name, cells, cells before which the kernel is killed, whether it is a file)."""
    plain_zygote, zygote = Zygote(libraries, True), Zygote(libraries, False)
    failures = 0
    try:
        for name, cells, kills, is_file in programs:
            plain = run_plain(plain_zygote, cells)
            try:
                errors = [each['error'] for each in plain if each['error'] != 'None']
                if errors and is_file:
                    raise Differs(f'on the plain kernel: {errors}')
                check(zygote, cells, plain, 'stays', ())
                moves, notes = check(zygote, cells, plain, 'moves', ())
                check(zygote, cells, plain, 'is killed', kills)
                named = ' '.join(re.findall(r'^NotebookOS: .*?`(.+?)`', notes, re.M)) or 'none'
                print(f'{name}: {len(cells)} cells, {len(errors)} raise, {moves} moves, '
                      f'notes on {named}', flush=True)
            except Differs as difference:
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
        sys.exit(compare(generated(int(sys.argv[2]), int(sys.argv[3])), TORCH) > 0)
    sys.exit(compare_files(sys.argv[1:]) > 0)
