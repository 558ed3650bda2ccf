"""Installs numbering.py and stand_in.py for the Pythons that this kernel starts.

The kernel's own environment loads it through a .pth file, whatever a command does to PYTHONPATH.
NotebookOS writes to no other environment, so those find it through PYTHONPATH.
"""

from __future__ import annotations

import contextlib
import functools
import os
import site
from pathlib import Path
from typing import Any

from . import child_start, numbering, stand_in
from .numbering import LEASED

MODULE = '_nbos_gpus'
STARTER = f'import os; {LEASED!r} in os.environ and __import__({MODULE!r}).start_child()\n'


def package_folder() -> Path | None:
    """Where NotebookOS keeps the user's packages. It never writes to a user's own environment."""
    for folder in map(Path, site.getsitepackages()):
        if (folder / 'nbos_packages.pth').exists():
            return folder
    has_user_site = site.ENABLE_USER_SITE and os.environ.get('PYTHONUSERBASE')
    return Path(site.getusersitepackages()) if has_user_site else None


def startup_folder() -> Path | None:
    """It lies with the user's packages, so that a saved PYTHONPATH is right on every host."""
    base = os.environ.get('PYTHONUSERBASE')
    return Path(base, 'nbos-startup') if base else None


def add_startup_folder() -> None:
    """Call before the environment of the start is remembered, so that this counts as no change."""
    folder, given = startup_folder(), os.environ.get('PYTHONPATH')
    if folder is not None:
        os.environ['PYTHONPATH'] = f'{folder}{os.pathsep}{given}' if given else str(folder)


@functools.cache
def number_gpus_in_children() -> None:
    """Where this fails, the agent names the variable when a child uses a neighbour's GPU."""
    modules = {'_nbos_stand_in.py': source_of(stand_in), f'{MODULE}.py': source_of(numbering)}
    for folder, starter in (
        (package_folder(), {f'{MODULE}.pth': STARTER}),
        (startup_folder(), {'sitecustomize.py': source_of(child_start)}),
    ):
        with contextlib.suppress(OSError):
            if folder is not None:
                folder.mkdir(parents=True, exist_ok=True)
                for name, text in {**modules, **starter}.items():
                    install(folder / name, text)


def source_of(module: Any) -> str:
    return module.__loader__.get_source(module.__name__)


def install(path: Path, text: str) -> None:
    """Keeps the folder's time, or the agent would replace prewarmed processes as after a pip."""
    if path.exists() and path.read_text() == text:
        return
    before, part = path.parent.stat(), path.with_suffix('.' + os.urandom(4).hex())
    part.write_text(text)
    part.replace(path)
    with contextlib.suppress(PermissionError):
        for each in (path, path.parent):
            os.utime(each, ns=(before.st_atime_ns, before.st_mtime_ns))
