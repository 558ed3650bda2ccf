"""The versions of Python, of packages and of the user's modules with which the state was made.

A process that loads the state compares them with its own, and each difference is a loss. A
process whose modules have changed on disk is the only faithful copy of its state, and says so.
"""

from __future__ import annotations

import contextlib
import enum
import hashlib
import os
import platform
import re
import sys
import zlib
from collections.abc import Iterable
from types import BuiltinFunctionType, FunctionType
from typing import Any, NamedTuple

from ..file_identity import changed_files, has_file_returned
from ..library_tables import LIBRARIES
from ..loss import Loss, listed
from ..naming import module_names, type_name
from ..packages import LOADED_PACKAGES
from ..pickling.addresses import note_source
from ..support import ABSENT, adapter
from .ambient import KERNEL_PACKAGES, START
from .import_guard import stamp_at
from .module_edits import LOADED_WITH_HASH, file_of, last_run
from .module_holders import enclosed_by, layers_of
from .module_variables import IMPORTED
from .recorded import REGISTRY
from .settings import Autoreload

CONSTANTS = (int, float, str, bytes)


def is_autoreloaded(name: str) -> bool:
    """Whether %autoreload covers the module, so that a plain kernel would apply its edits too."""
    reloader = Autoreload.reloader()
    return Autoreload.is_on() and name not in reloader.skip_modules and (
        reloader.check_all or name in reloader.modules)


@adapter('versions', early=True)
class Versions:
    """{'python': its version, 'packages': {top-level name: version}}"""

    # The previous process's versions, kept until the first cell has reported the differences.
    saved: dict[str, Any] = {}
    # Saved package versions not yet compared with this process's. Each save carries them over.
    uncompared: dict[str, str] = {}
    # The cache of `of_packages`: (number of loaded packages, result).
    seen: tuple[int, dict[str, str]] = (-1, {})

    @staticmethod
    def of_packages() -> dict[str, str]:
        LOADED_PACKAGES.look()
        versions = LOADED_PACKAGES.versions
        if len(versions) != Versions.seen[0]:
            Versions.seen = len(versions), {
                name: version for name, version in versions.items()
                if name not in START['modules'] and name not in KERNEL_PACKAGES}
        return Versions.seen[1]

    @staticmethod
    def take() -> dict[str, Any] | None:
        if not START['is_set_up']:
            return ABSENT
        return {'python': Versions.saved.get('python') or platform.python_version(),
                'packages': {**Versions.of_packages(), **Versions.uncompared}}

    @staticmethod
    def give(value: dict[str, Any]) -> None:
        Versions.saved, Versions.uncompared = value, dict(value['packages'])

    @staticmethod
    def take_differences() -> list[Loss]:
        python, Versions.saved = Versions.saved.get('python'), {}
        here = platform.python_version()
        found = [] if python in (None, here) else [('Python', python, here)]
        loaded = Versions.of_packages()
        for name in sorted(Versions.uncompared, key=lambda name: (name[:1] == '_', name)):
            if name in loaded or (python and LOADED_PACKAGES.find(name) is None):
                before, now = Versions.uncompared.pop(name), loaded.get(name, 'no longer installed')
                found += [] if before == now else [(name, before, now)]
        return [Loss('version', name, f'was {before} and is {now}') for name, before, now in found]


class Source(NamedTuple):
    """A module's file, as this process has run it."""

    run: tuple
    stamp: tuple | None
    digest: str
    definitions: dict[str, str]


def digest_of(path: str) -> str:
    with contextlib.suppress(OSError), open(path, 'rb') as file:
        content = file.read()
        note_source(content.decode(errors='replace'))
        return hashlib.sha256(content).hexdigest()[:16]
    return ''


def checksum_of(*values: object) -> str:
    return f'{zlib.crc32(ascii(values).encode()):x}'


def definitions_of(name: str) -> dict[str, str]:
    """What an import of the same file can define differently, by reading a file or a variable.

    These are not saved as variables: which `def` ran and what it encloses, enums, patterns, and
    which class or function of a library a name stands for.
    """
    found = {}
    for key, value in list(module_names(sys.modules.get(name)).items()):
        if type(value) is FunctionType and value.__code__.co_filename == file_of(name):
            enclosed = [each for layer in layers_of(value) for each in enclosed_by(layer).values()
                        if type(each) in CONSTANTS]
            found[f'{name}:{key}'] = checksum_of(value.__code__.co_firstlineno, enclosed)
        elif type(value) is re.Pattern:
            found[f'{name}:{key}'] = checksum_of(value.pattern, value.flags)
        elif issubclass(type(value), enum.EnumMeta) and value.__module__ == name:
            found[f'{name}:{key}'] = checksum_of(
                [(each.name, each.value) for each in value if type(each.value) in CONSTANTS])
        elif issubclass(type(value), (type, FunctionType, BuiltinFunctionType)):
            found[f'{name}:{key}'] = checksum_of(type_name(value) if isinstance(value, type)
                                                 else value.__name__)
    return found


@adapter('own-modules', early=True)
class Sources:
    """Each of the user's modules → the hash of its file, and the entries of `definitions_of`."""

    here: dict[str, Source] = {}
    # Saved hashes not yet compared with this process's modules. Each save carries them over.
    saved: dict[str, str] = {}

    @staticmethod
    def look() -> None:
        """Call right after an import, because the same cell may go on to edit the file."""
        here = {}
        for name in IMPORTED:
            known, (spec, at) = Sources.here.get(name), last_run(name)
            # %autoreload begins to watch a module without running it.
            is_same = known and known.run[0] is spec and known.run[1] in (at, None)
            if known and is_same:
                here[name] = known._replace(run=(spec, at))
                continue
            # %autoreload compiles an edited function apart from its file, unlike any import.
            definitions = {} if known and is_autoreloaded(name) else definitions_of(name)
            path = file_of(name)
            here[name] = Source((spec, at), stamp_at(path), digest_of(path), definitions)
        Sources.here = here

    @staticmethod
    def take() -> dict[str, str] | None:
        Sources.look()
        here = {name: each.digest for name, each in Sources.here.items()}
        for each in Sources.here.values():
            here.update(each.definitions)
        return {**here, **Sources.saved} or ABSENT

    @staticmethod
    def give(value: dict[str, str]) -> None:
        Sources.saved = dict(value)
        LOADED_WITH_HASH.update(value)

    @staticmethod
    def take_redefined() -> list[str]:
        """The definitions that differ although their file does not. Call before `take_edited`."""
        Sources.look()
        found = []
        for key in [key for key in Sources.saved if ':' in key]:
            name = key.partition(':')[0]
            if (source := Sources.here.get(name)) is not None:
                before = Sources.saved.pop(key)
                is_same_file = Sources.saved.get(name) == source.digest
                if is_same_file and source.definitions.get(key, before) != before:
                    found.append(key.replace(':', '.'))
        return found

    @staticmethod
    def take_edited() -> list[str]:
        Sources.look()
        saved = {name: Sources.saved.pop(name) for name in Sources.here if name in Sources.saved}
        return [name for name, digest in saved.items()
                if digest != Sources.here[name].digest and not is_autoreloaded(name)]

    @staticmethod
    def unlike_saved() -> set[str]:
        """The modules whose code in this process is not that with which the state was made."""
        Sources.look()
        return {name for name in Sources.here.keys() & Sources.saved.keys()
                if Sources.saved[name] != Sources.here[name].digest and not is_autoreloaded(name)}

    @staticmethod
    def edited_on_disk() -> list[str]:
        return [name for name, each in Sources.here.items()
                if stamp_at(file_of(name)) != each.stamp
                and digest_of(file_of(name)) != each.digest]


LIBRARIES.after_import_or_reload.append(Sources.look)


def changed_under(records: Iterable[Any]) -> dict[str, str]:
    return {path: change for record in records
            for path, change in changed_files(record.files).items()}


def changed_under_loaded() -> dict[str, str]:
    return changed_under(filter(None, map(REGISTRY.units.get, REGISTRY.newly_loaded)))


@adapter('changed-files')
class ChangedFiles:
    """Path → `deleted` or `replaced`, for the changes that the next cell must report.

    A save before that cell forgets the files of placeholders, and the cell may run in yet another
    process, so these changes are saved too.
    """

    untold: dict[str, str] = {}

    @staticmethod
    def take() -> dict[str, str]:
        return dict(ChangedFiles.untold)

    @staticmethod
    def give(value: dict[str, str]) -> None:
        ChangedFiles.untold = dict(value)


class Drift:
    """What has changed on disk since this process loaded it."""

    reasons: list[str] = []
    files: dict[str, str] = {}

    @staticmethod
    def look() -> bool:
        """Returns whether modules, packages or open files have changed since the last call.

        Calls stat on many files, so do not call it while a cell waits.
        """
        LOADED_PACKAGES.look()
        packages = sorted(LOADED_PACKAGES.outdated & Versions.of_packages().keys())
        # Also under %autoreload, until the next cell: only here can it patch functions in place.
        modules = Sources.edited_on_disk()
        reasons = [
            f'the {kind}{"s" * (len(names) > 1)} {listed(names, ", ")} changed on disk after the '
            'import, so only this process has the old code'
            for kind, names in (('module', modules), ('package', packages)) if names]
        ChangedFiles.untold.update(changed_under_loaded())
        # The capture that follows refuses the values whose file is gone.
        files = changed_under(list(REGISTRY.index.notable.values()))
        is_new = (reasons, files) != (Drift.reasons, Drift.files)
        Drift.reasons, Drift.files = reasons, files
        return has_file_returned() or is_new


def has_uncompared() -> bool:
    return bool(Versions.saved or Versions.uncompared or Sources.saved or ChangedFiles.untold)


def take_world_losses() -> list[Loss]:
    """Call before a cell, and after modules that had to wait were imported."""
    redefined, edited = Sources.take_redefined(), Sources.take_edited()
    # Do not report a file that was missing but has returned.
    untold = {path: how for path, how in ChangedFiles.untold.items()
              if how == 'replaced' or not os.path.exists(path)}
    files, ChangedFiles.untold = sorted({**untold, **changed_under_loaded()}.items()), {}
    return [*(Loss('edited', name) for name in edited),
            *(Loss('redefined', name) for name in redefined),
            *(Loss('file', path, f'was {how}') for path, how in files),
            *Versions.take_differences()]
