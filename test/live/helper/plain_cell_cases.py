"""When a pause checks all variables, on real kernels: prints one JSON object name → outcome.

The variable `spy` counts how often it is pickled, and no case names it. Most cases also hide a
change of `log` from the cell, which must reach a record all the same.
"""

from __future__ import annotations

import json
import os
import signal
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from kernel_pair import LIMIT_S, Kernel

# A collection would make a pause check everything, whatever the case is about.
START = """
import builtins, functools, gc, os, signal, sys, threading, weakref, _thread
gc.disable()
class Spy:
    def __reduce__(self):
        with open('pickled', 'a') as file: file.write('.')
        return int, ()
class Acts:
    def __add__(self, other): log.append('add')
    def __repr__(self): log.append('repr'); return 'acts'
    def __dir__(self): log.append('dir'); return []
    @property
    def __doc__(self): log.append('doc'); return ''
class Dies:
    def __del__(self): log.append('del')
def note(*args): log.append('note')
def work():
    open('fifo').close()
    log.append('work')
    open('worked', 'w').close()
spy, log, large = Spy(), [], bytearray(8 << 20)
number, text, rows = 1, 'a', [{'a': (1, 2.5)}, None]
os.mkfifo('fifo')
"""
PLAIN = ('pass', 'x = 1', 'x += 2.5', 'x', 'print(text * 2, len(rows))', 'del x',
         'y = [each for each in rows if each]; y[0]["a"]', 'for i in range(3): number = i')


class Notebook:
    def __init__(self, home: str) -> None:
        self.home, self.count = home, 0
        os.mkdir(os.path.join(home, 'blobs'))
        self.kernel = Kernel(home, os.path.join(home, 'blobs'), home).ready()
        self.saved: set[str] = set()
        self.cell(START)

    def cell(self, code: str, **options: object) -> str:
        self.count += 1
        nbos = {'record': f'c{self.count}', 'count': self.count}
        reply, _ = self.kernel.execute(code, nbos, **options)
        self.take(nbos['record'])
        return reply['status']

    def take(self, record: str | None) -> None:
        units = self.kernel.record(record)['delta']['units'] if record else []
        self.saved.update(name for unit in units for name in unit['names'])

    def collect(self, **content: object) -> None:
        self.take(self.kernel.ask('nbos_collect_request', content)['record'])

    def pause(self) -> None:
        self.collect(pause={'number': self.count, 'insistMs': 0})

    def outcome(self, act: Callable[[], object]) -> str:
        """Whether all variables were checked from `act` to the end of the next pause."""
        self.pause()
        self.saved.clear()
        before = os.path.getsize(os.path.join(self.home, 'pickled'))
        act()
        self.pause()
        is_checked = os.path.getsize(os.path.join(self.home, 'pickled')) > before
        return ('checked' if is_checked else 'skipped') + ', found' * ('log' in self.saved)

    def let_work(self) -> None:
        open(os.path.join(self.home, 'fifo'), 'w').close()
        deadline, done = time.monotonic() + LIMIT_S, os.path.join(self.home, 'worked')
        while not os.path.exists(done) and time.monotonic() < deadline:
            time.sleep(0.01)
        os.unlink(done)

    def resize(self) -> None:
        self.kernel.manager.signal_kernel(signal.SIGWINCH)

    def request(self, kind: str, code: str) -> None:
        self.kernel.ask(kind, {'code': code, 'cursor_pos': len(code), 'detail_level': 0})


class Case(NamedTuple):
    before: str = 'pass'
    cell: str = 'x = 1'
    # Undoes `before`. None if the process must check all variables from then on.
    after: str | None = 'pass'
    between: Callable[[Notebook], object] = lambda notebook: None


CASES = {
    'operator': Case('acts = Acts()', 'acts + 1'),
    'operator of a part': Case('held = [{1: Acts()}]', 'held[0][1] + 1'),
    'repr': Case('acts = Acts()', 'print(acts)'),
    'subclass': Case('class Text(str): __len__ = lambda self: note() or 0\nt = Text()', 'len(t)'),
    'function': Case(cell='note()'),
    'key function': Case(cell='sorted([1], key=note)'),
    'finalizer': Case('x = Dies()'),
    'finalizer of a key': Case('x = {Dies(): 1}', 'del x'),
    'weak reference': Case('x = {1}; gc.garbage.append(weakref.ref(x, note))', 'x = 1',
                           'gc.garbage.clear()'),
    'finalizer of an output': Case(
        'get_ipython().run_cell("Dies()", True)\n'
        'for names in globals(), get_ipython().user_ns_hidden:\n'
        '    for count in Out: names.pop(f"_{count}", None)\n'
        'Out.clear(); del names', '1',
        between=lambda notebook: [notebook.cell('2') for _ in range(3)]),
    'garbage': Case(
        'gc.collect(); ring = Dies(); ring.me = ring; gc.collect(0); del ring; gc.enable()',
        'x = [[] for i in range(60_000)]', 'gc.disable(); del x'),
    'change in place': Case('path = sys.path', 'path += ["nowhere"]'),
    'item': Case('path = sys.path', 'path[-1] = "elsewhere"'),
    'large value': Case('many = list(range(20_000))', 'len(many)'),
    'error': Case(cell='1 / 0'),
    'replaced builtin': Case('vars(builtins)["abs"] = log.append', 'abs(1)',
                             None),
    'event': Case('get_ipython().events.register("pre_run_cell", note)', 'x = 1',
                  'get_ipython().events.unregister("pre_run_cell", note)'),
    'event that ends': Case(
        'def once(info): note(); get_ipython().events.unregister("pre_run_cell", once)\n'
        'get_ipython().events.register("pre_run_cell", once)'),
    'formatter': Case(
        'plain = get_ipython().display_formatter.formatters["text/plain"]\n'
        'plain.for_type(complex, note); del plain', '1j', None),
    'transformer': Case(
        'get_ipython().input_transformers_cleanup.append(lambda lines: note() or lines)', 'x = 1',
        'get_ipython().input_transformers_cleanup.pop();'),
    'stream': Case('class Tee:\n    write = flush = note\n'
                   'gc.garbage.append(sys.stdout); sys.stdout = Tee()', 'print(1)',
                   'sys.stdout = gc.garbage.pop()'),
    'method of a stream': Case('vars(sys.stderr)["writelines"] = note', 'x = 1',
                               'del vars(sys.stderr)["writelines"]'),
    'patch': Case('import ast; parse = ast.parse\n'
                  'ast.parse = lambda *args, **named: note() or parse(*args, **named)', 'x = 12345',
                  None),
    'profiler': Case('sys.setprofile(lambda *args: None)', 'x = 1', 'sys.setprofile(None)'),
    'signal handler': Case('getattr(signal, "signal")(signal.SIGWINCH, note);', 'x = 1',
                           'getattr(signal, "signal")(signal.SIGWINCH, signal.SIG_DFL);',
                           Notebook.resize),
    'thread': Case('threading.Thread(target=work).start()', between=Notebook.let_work),
    'thread without threading': Case('_thread.start_new_thread(work, ());',
                                     between=Notebook.let_work),
    'completion': Case('acts = Acts()',
                       between=lambda notebook: notebook.request('complete_request', 'acts.')),
    'help': Case('acts = Acts()',
                 between=lambda notebook: notebook.request('inspect_request', 'acts')),
    'expression': Case(between=lambda notebook: notebook.cell(
        'pass', user_expressions={'a': 'note()'})),
    'open socket': Case('import socket; link = socket.socket()', after='link.close(); del link'),
    'audit hook': Case('sys.addaudithook(lambda event, args: event == "exec" and note())',
                       after=None),
    'small shared memory': Case('import mmap, numpy\nfew = numpy.frombuffer(mmap.mmap(-1, 64))',
                                after=None),
    'shared memory': Case('import mmap, numpy\nshared = numpy.frombuffer(mmap.mmap(-1, 1 << 20))',
                          after=None),
}


def outcome_of(notebook: Notebook, case: Case) -> str:
    assert notebook.cell(case.before) == 'ok', case.before
    return notebook.outcome(lambda: (case.between(notebook), notebook.cell(case.cell)))


def main() -> dict[str, str]:
    seen: dict[str, str] = {}
    waiting = dict(CASES)
    while waiting:
        with tempfile.TemporaryDirectory(prefix='nbos-plain-') as home:
            notebook = Notebook(home)
            try:
                if not seen:
                    seen.update(plain_outcomes(notebook))
                run_cases(notebook, waiting, seen)
            finally:
                notebook.kernel.stop()
    return seen


def plain_outcomes(notebook: Notebook) -> dict[str, str]:
    def then_collect(**content: object) -> None:
        notebook.cell('x = 2')
        notebook.collect(**content)

    seen = {code: notebook.outcome(partial(notebook.cell, code)) for code in PLAIN}
    pause = {'number': sys.maxsize, 'insistMs': 0}
    return {**seen, 'no pause': notebook.outcome(then_collect),
            'flush': notebook.outcome(partial(then_collect, flush=True, pause=pause))}


def run_cases(notebook: Notebook, waiting: dict[str, Case], seen: dict[str, str]) -> None:
    """Runs cases until one of them spoils the process."""
    for name in list(waiting):
        case = waiting.pop(name)
        # Otherwise an earlier case could be the reason for the check.
        is_clean = outcome_of(notebook, Case('x = 0')) == 'skipped'
        seen[name] = outcome_of(notebook, case) if is_clean else 'spoiled by an earlier case'
        if case.after is None or not is_clean:
            return
        assert notebook.cell(case.after) == 'ok', case.after


if __name__ == '__main__':
    json.dump(main(), sys.stdout)
