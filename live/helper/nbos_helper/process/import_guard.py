"""Keeps the helper from importing a module of the user's whose top level writes or connects.

That code has had its effects in the first process. Repeated, it would empty the log that it opens,
or drop the table that it prepares. So a trial in a sandbox comes before each import that no cell
has asked for. A module that does not pass it waits until the user imports it.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator, Sequence
from importlib.machinery import PathFinder
from os import getcwd  # A cell may replace that of the module.
from threading import get_ident
from typing import NamedTuple

from .. import sandbox
from ..gpu.children import source_of
from ..gpu.imports import modules_in_import
from ..kernel import HELPER
from ..lazy_imports import lazy_mode
from ..naming import is_installed, module_names
from ..packages import PACKAGE_FOLDERS, stat_of
from ..problems import ERROR_CHARS, ImportRefused, error_text
from . import trial_import
from .directories import found_again
from .import_folders import IMPORT_FOLDERS, importing_from_same_folders

MAX_TRIAL_SECONDS = 1200
MIN_SCRATCH_BYTES = 1 << 20
UNTRIED = 'the import of %s cannot be tried in a sandbox first (%s)'
FAILS = 'the import of %s fails in a sandbox without writes, connections or GPUs (%s)'


class Refusal(NamedTuple):
    # `acts`: it writes or connects, or may. `broken`: it cannot be imported anywhere. `untried`: no
    # trial could tell, through no fault of the module's.
    kind: str
    # Names the module whose top level is the cause, which may be one that the refused one imports.
    message: str
    # Files whose creation may remove the cause.
    paths: Sequence[str] = ()


def refusal_in(report: dict) -> Refusal | None:
    name, error = report['name'], report['error'][:ERROR_CHARS].rstrip(': ')
    attempts = [sandbox.Attempt(*each) for each in report['attempts']]
    for attempt in attempts:
        if attempt.is_users:
            return Refusal('acts', f'the import of {attempt.module or name} {attempt.what}')
    if not error:
        return None
    if report['isBroken']:
        return Refusal('broken', f'importing {name} fails with {error}', report['paths'])
    if attempts:
        return Refusal('untried', UNTRIED % (name, f'a library {attempts[-1].what}'))
    # The error may come from a write in native code, which only Landlock has seen.
    return Refusal('acts', FAILS % (name, error), report['paths'])


def descriptors_in(path: str) -> list[int]:
    """The descriptor that a child must inherit to reach `path`, if any."""
    return [int(path.split('/')[4])] if path.startswith('/proc/self/fd/') else []


def scratch_parent() -> str | None:
    """Where a trial may write. Shared memory stands in for a full disk, so that a kernel wakes."""
    if sandbox.Sandbox.scratch or not HELPER.directory:
        return sandbox.Sandbox.scratch or None
    # In a container or an account of its own, the spool is the kernel's only directory on disk.
    spool = os.path.join(HELPER.directory, 'spool')
    return spool if shutil.disk_usage(spool).free >= MIN_SCRATCH_BYTES else '/dev/shm'


class Trial:
    """A process that imports modules in a sandbox, while this one imports their libraries."""

    def __init__(self, names: Sequence[str]) -> None:
        self.names = names
        self.scratch = tempfile.mkdtemp(prefix='trial-', dir=scratch_parent())
        ran_in = IMPORT_FOLDERS.ran_in
        orders = {
            'sandbox': source_of(sandbox), 'scratch': self.scratch,
            'path': list(map(str, sys.path)), 'argv': list(map(str, sys.argv)),
            'folders': {top: IMPORT_FOLDERS.folders_of(top) for top in IMPORT_FOLDERS.loaded or ()},
            'modules': [(name, found_again(ran_in[name]) if name in ran_in else getcwd())
                        for name in names],
            'lazyImports': lazy_mode(),
        }
        # Compile under a helper file name, so that the sandbox does not take this for user code.
        program = f'exec(compile({source_of(trial_import)!r}, "nbos_helper/trial", "exec"))'
        environment = {**os.environ, 'CUDA_VISIBLE_DEVICES': '', 'MPLBACKEND': 'agg'}
        with tempfile.TemporaryFile('w+', dir=self.scratch) as given, \
                open(os.path.join(self.scratch, 'reports'), 'wb') as reports:
            json.dump(orders, given)
            given.seek(0)
            # It starts in the scratch directory, so that no file of the user's replaces `json`.
            self.child = subprocess.Popen(
                [sys.executable, '-X', 'lazy_imports=normal', '-c', program], stdin=given,
                stdout=reports, cwd=self.scratch, stderr=subprocess.DEVNULL, env=environment,
                pass_fds=descriptors_in(self.scratch))

    def finish(self) -> dict[str, Refusal | None]:
        """If the process ends early, the modules after the one that ended it have no result."""
        try:
            with contextlib.suppress(subprocess.TimeoutExpired):
                self.child.wait(MAX_TRIAL_SECONDS)
            with open(os.path.join(self.scratch, 'reports')) as file:
                reports = [json.loads(line) for line in file if line.endswith('\n')]
            results = {each['name']: refusal_in(each) for each in reports}
            status = self.child.returncode
        finally:
            self.stop()
        for name in self.names[len(reports):][:1]:
            why = 'timeout' if status is None else f'its process ended with status {status}'
            results[name] = Refusal('acts', FAILS % (name, why))
        return results

    def stop(self) -> None:
        self.child.send_signal(signal.SIGKILL)
        self.child.wait()
        shutil.rmtree(self.scratch, ignore_errors=True)


class ImportGuard:
    """A `sys.meta_path` finder that raises for refused imports, and passes all others on.

    The only instance is `IMPORT_GUARD`.
    """

    def __init__(self) -> None:
        # Id of the thread that is loading state. Only this thread's imports are guarded.
        self.thread: int | None = None
        self.trial: Trial | None = None
        # The modules that have passed since the load began, and those that are still to be tried.
        self.passed: set[str] = set()
        self.expected: list[str] = []
        # Refusals are cached until the result of `surroundings()` differs from `refused_in`.
        self.refused: dict[str, Refusal] = {}
        self.refused_in: object = None
        # The files before this load relied on them. An edit during the load then brings a retry.
        self.first_stamps: dict[str, tuple | None] = {}

    def expect(self, names: Iterable[str]) -> None:
        """Starts a single trial import for the user's own modules among `names`."""
        self.expected = [name for name in names
                         if name in IMPORT_FOLDERS.ran_in and not self.is_decided(name)]
        if self.expected and self.trial is None and sandbox.landlock_version():
            # `check` tries again, and reports the error.
            with contextlib.suppress(OSError):
                self.trial = self.start_trial(self.expected)

    def start_trial(self, names: Sequence[str]) -> Trial:
        self.first_stamps = self.stamps()
        return Trial(names)

    def is_decided(self, name: str) -> bool:
        return name in self.passed or name in self.refused

    def find_spec(self, name: str, path: Sequence[str] | None = None, *_: object) -> None:
        if get_ident() == self.thread and is_users(name, path):
            self.check(name)

    def check(self, name: str) -> None:
        # The trial of a module has covered all that the module imports.
        if name not in self.refused and not self.passed.isdisjoint(modules_in_import()):
            return
        if not sandbox.landlock_version():
            self.refused[name] = Refusal('untried', UNTRIED % (name, 'this system lacks Landlock'))
        while not self.is_decided(name):
            rest = [each for each in self.expected if each != name and not self.is_decided(each)]
            try:
                trial, self.trial = self.trial or self.start_trial([name, *rest]), None
                results = trial.finish()
            except OSError as error:
                results = {name: Refusal('untried', UNTRIED % (name, error_text(error)))}
            for tried, refusal in results.items():
                if refusal is None:
                    self.passed.add(tried)
                else:
                    self.refused[tried] = refusal
        if name in self.refused:
            raise ImportRefused(self.refused[name].message, self.refused[name].kind, name)

    def stamps(self) -> dict[str, tuple | None]:
        stems = [os.path.join(folder, *name.split('.')) for name in IMPORT_FOLDERS.ran_in
                 for folder in IMPORT_FOLDERS.folders_of(name.partition('.')[0])]
        paths = [*(stem + end for stem in stems for end in ('.py', '/__init__.py')),
                 *(each for each in sys.path if os.path.basename(each) in PACKAGE_FOLDERS),
                 *(path for each in self.refused.values() for path in each.paths)]
        return {path: self.first_stamps.get(path, stamp_at(path)) for path in paths}

    def surroundings(self) -> object:
        """A fingerprint of files, path and environment. Retry failed imports when it changes."""
        # Each lease changes some variables.
        environment = {key: text for key, text in os.environ.items()
                       if not key.startswith(('CUDA_', 'NBOS_'))}
        return self.stamps(), list(sys.path), environment

    @contextlib.contextmanager
    def importing_unasked(self) -> Iterator[None]:
        """Imports in the block use their original directories, and user modules need a trial."""
        if self.thread is not None:
            yield
            return
        self.first_stamps = self.stamps() if self.refused else {}
        if self.refused and self.surroundings() != self.refused_in:
            self.refused.clear()
        self.thread = get_ident()
        sys.meta_path.insert(0, self)
        try:
            with importing_from_same_folders():
                yield
        finally:
            if self in sys.meta_path:
                sys.meta_path.remove(self)
            if self.trial is not None:
                self.trial.stop()
            self.thread, self.trial, self.passed, self.expected = None, None, set(), []
            self.refused_in = self.surroundings() if self.refused else None
            self.first_stamps = {}


IMPORT_GUARD = ImportGuard()


def stamp_at(path: str) -> tuple | None:
    status = stat_of(path)
    return status and (status.st_ino, status.st_size, status.st_mtime_ns)


def is_users(name: str, path: Sequence[str] | None) -> bool:
    """False also for a module that a library generates and imports."""
    importer = sys.modules.get(next(iter(modules_in_import()), ''))
    if is_installed(module_names(importer).get('__file__') or ''):
        return False
    top = name.partition('.')[0]
    if path is None and top in (IMPORT_FOLDERS.loaded or ()):
        spec = PathFinder.find_spec(name, IMPORT_FOLDERS.folders_of(top))
    elif path is None and IMPORT_FOLDERS.loaded is not None:
        spec = IMPORT_FOLDERS.find_spec(name, None) or PathFinder.find_spec(name)
    else:
        spec = PathFinder.find_spec(name, path)
    is_standard = name in sys.builtin_module_names
    return bool(spec and spec.origin) and not is_standard and not is_installed(spec.origin)
