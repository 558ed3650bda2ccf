"""Runs each case on a plain kernel and on a kernel that moves to a new process before every cell.

Prints one line for each case and then the counts. Exits with 1 if a case fails, or if a case that
is marked as a known failure passes.
"""

import argparse
import collections
import contextlib
import os
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'training'))

from case_files import OLDER_PARTS, Case, read_cases  # noqa: E402
from compare import Differs, Log, run_plain  # noqa: E402
from forked_kernels import Kernel, KernelDied, Zygote  # noqa: E402

# Keeps the libraries off the network and off the display, and makes their arithmetic repeatable.
ENVIRONMENT = {
    'HF_HUB_OFFLINE': '1', 'HF_HUB_DISABLE_TELEMETRY': '1', 'HF_HUB_DISABLE_PROGRESS_BARS': '1',
    'HF_DATASETS_DISABLE_PROGRESS_BARS': '1', 'HF_EVALUATE_OFFLINE': '1',
    'MLFLOW_DISABLE_TELEMETRY': 'true',
    'NO_ALBUMENTATIONS_UPDATE': '1', 'MPLBACKEND': 'agg', 'MUJOCO_GL': 'disable',
    'SDL_VIDEODRIVER': 'dummy', 'JAX_PLATFORMS': 'cpu', 'TF_CPP_MIN_LOG_LEVEL': '3',
    'OPENBLAS_NUM_THREADS': '1', 'ANONYMIZED_TELEMETRY': 'False', 'WANDB_MODE': 'offline',
    'WANDB_ERROR_REPORTING': 'false', 'WANDB_SILENT': 'true', 'WANDB_X_DISABLE_STATS': 'true',
    'WANDB_X_DISABLE_META': 'true', 'WANDB_X_DISABLE_MACHINE_INFO': 'true',
}
# An extra last cell of the plain kernel. It prints the listed classes that no variable has.
ABSENT_CLASSES = '''
import pkgutil as _pkgutil
_values = [value for name, value in globals().items() if name[0] != '_']
print(*(name for name in %r
        if not any(isinstance(value, _pkgutil.resolve_name(name)) for value in _values)), end='')
'''


class BrokenCase(Exception):
    """The case is wrong on a plain kernel, so a "known failure" line does not excuse it."""


def expected_results(zygote, case):
    try:
        *results, absent = run_plain(zygote, [*case.cells, ABSENT_CLASSES % case.classes])
    except (EOFError, OSError) as error:
        raise BrokenCase(f'the plain kernel died or hung: {error!r}') from None
    for at, result in enumerate([*results, absent]):
        if result['error'] != 'None':
            raise BrokenCase(f'cell {at + 1} raises on a plain kernel: {result["error"]}')
    if absent['text']:
        raise BrokenCase(f'no variable is an instance of {absent["text"]}')
    if not results[-1]['text']:
        raise BrokenCase('the last cell prints nothing to compare')
    return results


class VerifiedLog(Log):
    """Verifies a copy before the kernel moves to it, as an agent does."""

    def __init__(self) -> None:
        super().__init__()
        self.moves_despite = set()
        self.reasons: list[str] = []
        self.load_errors: list[str] = []

    def append(self, kernel: Kernel, delta: dict) -> None:
        super().append(kernel, delta)
        self.reasons = delta['pinned'] or [str(each) for each in delta['unreplicated']]

    def bring_up(self, kernel: Kernel) -> None:
        """A unit that cannot be loaded is left to the verification, which must pin the kernel."""
        try:
            super().bring_up(kernel)
        except Differs as error:
            self.load_errors.append(str(error))
        self.known[kernel] = dict(self.units)

    def collect(self, source: Kernel) -> None:
        delta = source.ask('collect')
        if delta is not None:
            self.append(source, delta)

    def verify(self, source: Kernel, target: Kernel, may_skip: bool = False) -> None:
        self.collect(source)
        self.bring_up(target)
        left = {key: unit['version'] for key, unit in self.units.items() if unit['kind'] == 'names'}
        while left:
            outcomes = source.ask('compare', target.ask('describe', list(left)), left)
            if set(outcomes.values()) - {'checked', may_skip and 'skipped'}:
                raise Differs(f'a unit was not verified: {outcomes}')
            left = {key: version for key, version in left.items() if key not in outcomes}
        self.collect(source)
        if self.load_errors and not (self.is_pinned or may_skip):
            raise Differs(f'a failed load does not pin the kernel: {self.load_errors}')
        self.load_errors.clear()


def run_moving(zygote: Zygote, case: Case, expected: list[dict], has_standbys: bool) -> bool:
    """Runs each cell in a process that has run no cell, unless the kernel is pinned.

    With `has_standbys` those processes load every change as it is recorded. Otherwise they load
    the whole state at once, as after hibernation. Returns whether the kernel was ever pinned.
    """
    zygote.empty()
    log, was_pinned = VerifiedLog(), False
    with contextlib.ExitStack() as cleanup:
        # The last process only verifies the result of the last cell.
        executor, *unused = kernels = [zygote.kernel() for _ in range(len(case.cells) + 1)]
        for kernel in kernels:
            cleanup.callback(kernel.stop)
        for at, code in enumerate(case.cells):
            result = log.run(executor, code)
            log.notes += result['notes']
            if result['text'] != expected[at]['text']:
                raise Differs(
                    f'cell {at + 1}:\n{code}\n-- plain:\n{expected[at]["text"]}'
                    f'-- moved:\n{result["text"]}{result["error"]}\n-- notes:\n{log.notes}')
            if (was_pinned or log.is_pinned) and not any(case.pins in pin for pin in log.pins):
                raise Differs(f'cell {at + 1} has no pin on {case.pins}:\n{log.pins}')
            for standby in unused[:len(case.cells) - at] if has_standbys else ():
                log.bring_up(standby)
            if not log.is_pinned:
                log.verify(executor, unused[0])
            if not (log.is_pinned or has_standbys) and at == len(case.cells) - 1:
                # As on one server. A library that must write to load a value leaves it unverified.
                confined = zygote.kernel()
                cleanup.callback(confined.stop)
                confined.ask('confine')
                log.verify(executor, confined, may_skip=True)
            if log.is_pinned and not case.pins:
                raise Differs(f'cell {at + 1} pins the kernel: ' + '\n  '.join(log.reasons))
            if not log.is_pinned:
                executor.stop()
                executor = unused.pop(0)
            was_pinned |= log.is_pinned
    if was_pinned and not any(case.pins in pin for pin in log.pins):
        raise Differs(f'no pin is about {case.pins}:\n{log.pins}')
    return was_pinned


def check(plain_zygote, zygote, case, with_standbys):
    """Returns the outcome of the case, and its explanation."""
    try:
        expected = expected_results(plain_zygote, case)
        was_pinned = run_moving(zygote, case, expected, has_standbys=False)
        if with_standbys:
            run_moving(zygote, case, expected, has_standbys=True)
    except BrokenCase as error:
        return 'FAILED', str(error)
    except (Differs, EOFError, KernelDied, OSError) as error:
        if case.known_failure:
            return 'known failure', case.known_failure
        is_dead = not isinstance(error, Differs)
        return 'FAILED', f'a kernel died or hung: {error!r}' if is_dead else str(error)
    if case.known_failure:
        return 'FAILED', 'it passes now: remove its "known failure" line and run `npm run docs`'
    if case.pins and not was_pinned:
        return 'FAILED', 'it moves now: remove its "pins" line and run `npm run docs`'
    return ('pinned', case.pins) if was_pinned else ('equal', '')


@contextlib.contextmanager
def zygotes(loaded, env):
    """A plain zygote and one with the helper, which have imported the modules `loaded`."""
    before = dict(os.environ)
    os.environ.update(ENVIRONMENT, **dict(each.split('=', 1) for each in env))
    pair = Zygote(loaded, is_plain=True), Zygote(loaded, is_plain=False)
    os.environ.clear()
    os.environ.update(before)
    try:
        yield pair
    finally:
        for zygote in pair:
            zygote.stop()


def run(cases, options):
    groups, outcomes = collections.defaultdict(list), collections.Counter()
    for case in cases:
        groups[() if options.cold else case.loaded, case.env].append(case)
    for (loaded, env), group in groups.items():
        with zygotes(loaded, env) as (plain_zygote, zygote):
            for case in group:
                started = time.monotonic()
                outcome, detail = check(plain_zygote, zygote, case, options.standbys)
                outcomes[outcome] += 1
                line = f'{outcome}: {case.name} ({time.monotonic() - started:.1f} s) {detail}'
                print(line.rstrip(), flush=True)
    classes = {name for case in cases for name in case.classes}
    libraries = {name for case in cases for name in case.libraries}
    print(f'{len(cases)} cases with {len(classes)} classes of {len(libraries)} libraries: '
          f'{outcomes["equal"]} equal, {outcomes["pinned"]} pinned with a reason, '
          f'{outcomes["known failure"]} known failures, {outcomes["FAILED"]} failed')
    return outcomes['FAILED']


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('words', nargs='*', help='run only the cases whose names contain a word')
    parser.add_argument('--all', action='store_true', help='include the nightly cases')
    parser.add_argument('--standbys', action='store_true',
                        help='run each case again, with processes that load every change')
    parser.add_argument('--cold', action='store_true',
                        help='ignore "# loaded:", so that every process imports the libraries')
    options = parser.parse_args()
    # Without compiled modules each import of the libraries takes three times as long.
    sys.dont_write_bytecode = False
    # The folder of a part is named PART.HASH.
    part = os.path.basename(os.path.realpath(sys.prefix)).rpartition('.')[0]
    cases = [case for case in read_cases() if case.part == (part if part in OLDER_PARTS else '')]
    if options.words:
        cases = [case for case in cases if any(word in case.name for word in options.words)]
    else:
        cases = [case for case in cases if options.all or not case.is_nightly]
    if not cases:
        parser.error('no case for this Python has such a name')
    return run(cases, options) > 0


if __name__ == '__main__':
    sys.exit(main())
