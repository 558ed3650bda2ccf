"""Prepares the start of a user's extension server. Runs in the kernel of the server's job."""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

# Prints how many of the packages in its arguments are installed. Fails if the first is not.
COUNT_PACKAGES = ('import importlib.util as u, sys; n = [bool(u.find_spec(a)) for a in '
                  'sys.argv[1:]]; print(sum(n)); sys.exit(not n[0])')


@contextlib.contextmanager
def folder() -> Iterator[str]:
    """A private directory, locked while in use. Removes those that killed servers have left."""
    # TMPDIR may be too long for the path of a socket.
    parent, prefix = '/tmp', f'nbos-extensions-{os.getuid()}-'
    for settings in Path(parent).glob(f'{prefix}*/settings.json'):
        with contextlib.suppress(OSError), locked(settings.parent):
            shutil.rmtree(settings.parent)
    with tempfile.TemporaryDirectory('', prefix, parent) as path, locked(Path(path)):
        yield path


@contextlib.contextmanager
def locked(directory: Path) -> Iterator[None]:
    handle = os.open(directory, os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        yield
    finally:
        os.close(handle)


def count_packages(python: str, packages: list[str]) -> int:
    try:
        return int(subprocess.check_output([python, '-I', '-c', COUNT_PACKAGES, *packages]))
    except (OSError, subprocess.CalledProcessError):
        return 0


def command_for(server: dict[str, Any], folder: str) -> list[str]:
    """Writes the server's code and settings into the private `folder`, and returns its command.

    The operator's environment may be absent on this host or in this container, so the server runs
    on the Python that has most of the extensions.
    """
    settings = server['settings']
    packages = ['jupyter_server', *{name.split('.')[0] for name in settings['modules']}]
    best, most = sys.executable, 0
    for python in [settings['python'], sys.executable]:
        count = count_packages(python, packages) if most < len(packages) else 0
        if count > most:
            best, most = python, count
    for name, source in {**server['sources'], 'settings.json': json.dumps(settings)}.items():
        Path(folder, name).write_text(source, encoding='utf-8')
    return [best, '-I', str(Path(folder, 'main.py'))]
