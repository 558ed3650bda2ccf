"""Where the imported modules came from. After `%cd`, their names lead to other files or none."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Iterator
from importlib.machinery import ModuleSpec, PathFinder
from os import getcwd  # A cell may replace that of the module.

from ..gpu.imports import modules_in_import
from ..naming import is_installed, is_users_module, module_names
from .directories import Identity, beside_notebook, found_again, identity_of


class ImportWatch:
    """A finder for `sys.meta_path` that finds nothing. It notes each import's working directory."""

    def __init__(self) -> None:
        self.directories: dict[str, str] = {}

    def find_spec(self, name: str, *_: object) -> None:
        with contextlib.suppress(OSError):
            self.directories[name] = getcwd()


IMPORT_WATCH = ImportWatch()


class ImportFolders:
    """A finder for `sys.meta_path`, which looks for top-level modules where they were before."""

    def __init__(self) -> None:
        # Modules that are not listed are installed. None if an earlier release saved the state.
        self.loaded: dict[str, Identity] | None = None
        # Each of the user's modules → the working directory in which its top level ran.
        self.ran_in: dict[str, Identity] = {}
        # The packages that a cell has imported again from another directory, since the last load.
        self.replaced: list[str] = []
        # A module keeps the path of its file after a rename, so each path is looked up only once.
        self.identities: dict[str, Identity] = {}
        # Of the last look: all imported modules, the top-level ones, and their files.
        self.names: tuple[str, ...] = ()
        self.tops: list[str] = []
        self.files: list | None = None

    def folders_of(self, top: str) -> list[str]:
        """Where one of the user's top-level modules may be, in the order of the search."""
        identity = (self.loaded or {}).get(top)
        # Look beside the notebook too: a workspace from a backup has other paths and inodes.
        return [found_again(identity), beside_notebook(identity)] if identity else []

    def find_spec(self, name: str, path: object, *_: object) -> ModuleSpec | None:
        if path is not None or self.loaded is None:
            return None
        installed = [each for each in sys.path if is_installed(f'{each}/')]
        identity = self.loaded.get(name)
        if identity is None:
            return PathFinder.find_spec(name, installed)
        for folder in self.folders_of(name):
            if PathFinder.find_spec(name, [folder]) is not None:
                # A namespace package can have installed parts too.
                return PathFinder.find_spec(name, [folder, *installed])
        importers = modules_in_import()
        if importers and importers[0].partition('.')[0] not in self.loaded:
            # A library may have generated the module anew, in another temporary directory.
            return None
        raise ModuleNotFoundError(f'the module {name} is no longer in {identity[0]}', name=name)

    def look(self, names: tuple[str, ...]) -> dict[str, Identity]:
        """The top-level name of each of the user's modules → the directory that holds it."""
        if names is not self.names:
            self.names, self.files = names, None
            self.tops = [name for name in names if '.' not in name]
        # A reload can give a module another file, and leaves the list of names as it is.
        files = [module_names(sys.modules.get(name)).get('__file__') for name in self.tops]
        if files != self.files or self.loaded is None:
            self.files = files
            users = [name for name in names if is_users_module(name)]
            own = {name.partition('.')[0]: folder_of(name) for name in users}
            ran_in = {name: IMPORT_WATCH.directories.get(name, '') for name in users}
            for folder in {*own.values(), *ran_in.values()} - self.identities.keys() - {''}:
                self.identities[folder] = identity_of(folder)
            self.ran_in = {name: each for name, each in self.ran_in.items()
                           if name not in sys.modules}
            self.ran_in.update((name, self.identities[at]) for name, at in ran_in.items() if at)
            # Saved variables still need the modules that wait for a GPU, or failed to load.
            self.loaded = {top: each for top, each in (self.loaded or {}).items()
                           if top not in sys.modules}
            self.loaded.update((top, self.identities[each]) for top, each in own.items() if each)
        return self.loaded


IMPORT_FOLDERS = ImportFolders()


def folder_of(name: str) -> str:
    """The entry of `sys.path` in which a loaded module was found, or '' if it has no such file."""
    file = str(module_names(sys.modules.get(name)).get('__file__'))
    path, end = os.path.splitext(file)[0].removesuffix('/__init__'), '/' + name.replace('.', '/')
    return path[:-len(end)] if path.endswith(end) and os.path.isabs(path) else ''


def add_finder(finder: ImportWatch | ImportFolders) -> None:
    """Adds it after the helper's finders that refuse an import."""
    at = sys.meta_path.index(PathFinder) if PathFinder in sys.meta_path else 0
    sys.meta_path.insert(at, finder)


@contextlib.contextmanager
def importing_from_same_folders() -> Iterator[None]:
    """Only while state is loaded: a cell's imports search as they would on a plain kernel."""
    add_finder(IMPORT_FOLDERS)
    try:
        yield
    finally:
        if IMPORT_FOLDERS in sys.meta_path:
            sys.meta_path.remove(IMPORT_FOLDERS)
