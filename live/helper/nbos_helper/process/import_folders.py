"""Where the imported modules came from. After `%cd`, their names lead to other files or none."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Iterable, Iterator
from importlib.machinery import ModuleSpec, PathFinder

from ..gpu.imports import modules_in_import
from ..naming import is_installed, module_names
from .directories import Identity, beside_notebook, found_again, identity_of


class ImportFolders:
    """A finder for `sys.meta_path`, which looks for top-level modules where they were before."""

    def __init__(self) -> None:
        # Modules that are not listed are installed. None if an earlier release saved the state.
        self.loaded: dict[str, Identity] | None = None
        # The packages that a cell has imported again from another directory, since the last load.
        self.replaced: list[str] = []
        # A module keeps the path of its file after a rename, so each path is looked up only once.
        self.identities: dict[str, Identity] = {}

    def find_spec(self, name: str, path: object, *_: object) -> ModuleSpec | None:
        if path is not None or self.loaded is None:
            return None
        installed = [each for each in sys.path if is_installed(f'{each}/')]
        identity = self.loaded.get(name)
        if identity is None:
            return PathFinder.find_spec(name, installed)
        # The second place is for a workspace that was copied, as from a backup.
        for folder in (found_again(identity), beside_notebook(identity)):
            if PathFinder.find_spec(name, [folder]) is not None:
                # A namespace package can have installed parts too.
                return PathFinder.find_spec(name, [folder, *installed])
        if modules_in_import():
            # A library may have generated the module anew, in another temporary directory.
            return None
        raise ModuleNotFoundError(f'the module {name} is no longer in {identity[0]}', name=name)

    def of_modules(self, names: Iterable[str]) -> dict[str, Identity]:
        """The name of each module's top-level package → the directory that holds that package."""
        folders = {name.partition('.')[0]: folder_of(name) for name in names}
        for folder in set(folders.values()) - self.identities.keys() - {''}:
            self.identities[folder] = identity_of(folder)
        return {name: self.identities[folder] for name, folder in folders.items() if folder}


IMPORT_FOLDERS = ImportFolders()


def folder_of(name: str) -> str:
    """The entry of `sys.path` in which a loaded module was found, or '' if it has no such file."""
    names = module_names(sys.modules.get(name))
    path = os.path.splitext(str(names.get('__file__')))[0]
    end = '/' + name.replace('.', '/') + ('/__init__' if '__path__' in names else '')
    return path[:-len(end)] if path.endswith(end) and os.path.isabs(path) else ''


@contextlib.contextmanager
def importing_from_same_folders() -> Iterator[None]:
    """Only while state is loaded: a cell's imports search as they would on a plain kernel."""
    # This comes after the helper's finders that refuse an import.
    at = sys.meta_path.index(PathFinder) if PathFinder in sys.meta_path else 0
    sys.meta_path.insert(at, IMPORT_FOLDERS)
    try:
        yield
    finally:
        if IMPORT_FOLDERS in sys.meta_path:
            sys.meta_path.remove(IMPORT_FOLDERS)
