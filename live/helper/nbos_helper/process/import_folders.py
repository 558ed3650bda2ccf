"""Where the user's own modules came from. After `%cd`, their names lead to other files or none."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Iterable, Iterator
from importlib.machinery import ModuleSpec, PathFinder

from ..naming import module_names
from .directories import Identity, found_again, identity_of


class ImportFolders:
    """A finder for `sys.meta_path`, which looks for top-level modules where they were before."""

    def __init__(self) -> None:
        self.loaded: dict[str, Identity] = {}
        # The packages that a cell has imported again from another directory, since the last load.
        self.replaced: list[str] = []
        # A module keeps the path of its file after a rename, so each path is looked up only once.
        self.identities: dict[str, Identity] = {}

    def find_spec(self, name: str, *_: object) -> ModuleSpec | None:
        identity = self.loaded.get(name)
        return PathFinder.find_spec(name, [found_again(identity)]) if identity else None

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
