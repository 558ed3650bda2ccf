"""The program of a trial: it imports the user's modules in a sandbox, and reports on each.

import_guard.py runs this text in a new Python. It reads its orders from the standard input, and
writes one line of JSON for each module.
"""

from __future__ import annotations

import builtins
import contextlib
import importlib
import json
import os
import sys
import types
from importlib.machinery import ModuleSpec, PathFinder
from typing import Any


class SameFolders:
    """A finder for `sys.meta_path`, which takes each top-level module from its given folders."""

    def __init__(self, folders: dict[str, list[str]]) -> None:
        self.folders = folders

    def find_spec(self, name: str, path: object, *_: object) -> ModuleSpec | None:
        is_listed = path is None and name in self.folders
        return PathFinder.find_spec(name, self.folders[name]) if is_listed else None


def get_ipython() -> Any:
    """A module that was written for notebooks may run magics."""
    return importlib.import_module('IPython').InteractiveShell.instance()


def try_import(name: str, directory: str, attempts: list) -> dict:
    report: dict[str, Any] = {'name': name, 'error': '', 'paths': []}
    attempts.clear()
    with contextlib.suppress(OSError):
        os.chdir(directory)
    try:
        importlib.import_module(name)
    except BaseException as error:
        report['error'] = f'{type(error).__name__}: {error}'.partition('\n')[0]
        report['isBroken'] = isinstance(error, (SyntaxError, ImportError, NameError))
        if isinstance(error, OSError) and type(error.filename) is str:
            report['paths'] = [os.path.abspath(error.filename)]
        elif isinstance(error, ImportError) and error.name:
            stem = os.path.abspath(error.name.replace('.', os.sep))
            report['paths'] = [stem, stem + '.py']
    return {**report, 'attempts': attempts}


def main() -> None:
    orders = json.load(sys.stdin)
    reports = os.fdopen(os.dup(1), 'w')
    os.dup2(2, 1)
    sandbox = sys.modules['_nbos_sandbox'] = types.ModuleType('_nbos_sandbox')
    exec(compile(orders['sandbox'], 'nbos_helper/sandbox.py', 'exec'), vars(sandbox))
    sandbox.confine(orders['scratch'])
    os.environ['IPYTHONDIR'] = orders['scratch']
    vars(builtins)['get_ipython'] = get_ipython
    sys.path[:], sys.argv[:] = orders['path'], orders['argv']
    sys.meta_path.insert(0, SameFolders(orders['folders']))
    # Only now, because a lazy import inside the sandbox's audit hook would call that hook again.
    if orders['lazyImports'] != 'normal':
        vars(sys)['set_lazy_imports'](orders['lazyImports'])
    for name, directory in orders['modules']:
        report = try_import(name, directory, sandbox.Sandbox.attempts)
        print(json.dumps(report), file=reports, flush=True)
    # Exit without waiting for the modules' threads or running their exit handlers.
    os._exit(0)


if __name__ == '__main__':
    main()
