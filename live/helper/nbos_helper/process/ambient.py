"""State of a process that no name holds: a closed list of adapters, each a unit 'ambient:NAME'.

An adapter takes a plain value (picklable, compared with ==) and gives it back on a standby. Those
that are as they were at the start are not sent.
"""

import contextlib
import gc
import io
import os
import pickle
import sys
from collections.abc import Iterator
from os import chdir, getcwd  # A cell may replace those of the module.

from ..buffers.blobs import read_blob, write_blob
from ..buffers.maps import LIBC
from ..gpu.cards import CARDS
from ..gpu.imports import GPU_IMPORTS
from ..gpu.numbering import LEASED, MAPPED, VISIBLE
from ..kernel import HELPER
from ..library_tables import LIBRARIES
from ..naming import is_installed, is_lazy, module_names
from ..pickling.moved_names import MovedNamesUnpickler
from ..packages import packages_at_rest
from ..problems import Problems, error_text, note_loss, restoring, saving
from ..support import ABSENT, ADAPTERS, PROCESS_VARIABLES, SETTINGS, adapter
from .directories import Identity, NotebookFolder, found_again, identity_of, inode_at
from .figures import close_figures_except, figure_managers
from .import_folders import IMPORT_FOLDERS, IMPORT_WATCH, add_finder
from .import_guard import IMPORT_GUARD
from .repeated_imports import NOT_IMPORTED, import_again, not_imported
from .secrets import with_secrets, without_secrets

# Keys of the environment that belong to a process or its host.
OWN_ENVIRONMENT = ('JPY_', 'NBOS_')
PROCESS_VARIABLES.update('HOSTNAME PWD OLDPWD SHLVL _ CUDA_DEVICE_ORDER'.split())
PROCESS_VARIABLES.update((LEASED, MAPPED, VISIBLE))
# Loaded by the kernel when it needs them, not by the user.
KERNEL_PACKAGES = frozenset(
    'ipykernel IPython zmq tornado jupyter_client debugpy _pydevd_bundle pydevd anyio'
    ' prompt_toolkit nbos_helper tensorboard tensorboardX ipyparallel jedi parso traitlets'
    ' encodings comm pexpect ptyprocess nbos'.split()
)
# These adapters are captured last, because they depend on the pins, which depend on the others.
ABOUT_NOTES = ('verification', 'caveats', 'losses')
ABOUT_IMPORTS = ('imports', 'import-folders', 'start-path', 'versions', 'own-modules')
AMBIENT_KIND = 'ambient'


class AmbientRecord:
    """What was last captured or applied."""

    def __init__(self):
        self.values = {}
        self.versions = {}


AMBIENT = AmbientRecord()
# Of the start, so that only changes are sent.
START = {'environment': {}, 'path': [], 'modules': frozenset(), 'is_set_up': False}


def remember_start():
    """Called once the agent has set the process up, before the user's first cell."""
    START['environment'] = dict(os.environ)
    Environment.seen = [None, {}]
    START['path'] = list(sys.path)
    NotebookFolder.remember()
    if IMPORT_WATCH not in sys.meta_path:
        add_finder(IMPORT_WATCH)
    START['modules'] = frozenset(sys.modules)
    LIBRARIES.start(KERNEL_PACKAGES | {'sys', 'builtins', '__main__'})
    for name, take, give, early in ADAPTERS:
        with saving(state_name(name)):
            AMBIENT.values[name] = take()
    START['is_set_up'] = True


def state_name(adapter_name: str) -> str:
    """The name that users see. The space keeps it apart from the names of variables."""
    return 'the working directory' if adapter_name == 'cwd' else f'{adapter_name} state'


def capture_ambient(notes: bool) -> list[dict]:
    """The ambient units that changed: either those that record the notes, or all others."""
    units = []
    for name, take, give, early in ADAPTERS:
        if (name in ABOUT_NOTES) != notes:
            continue
        with saving(state_name(name)):
            value = take()
            known = AMBIENT.values.get(name)
            if value is ABSENT or value is known or value == known:
                continue
            units.append(ambient_unit(name, value))
            AMBIENT.values[name] = value
    return units


def ambient_unit(name, value):
    content = pickle.dumps(value, protocol=5)
    AMBIENT.versions[name] = AMBIENT.versions.get(name, 0) + 1
    return {
        'id': '%s:%s' % (AMBIENT_KIND, name),
        'version': AMBIENT.versions[name],
        'kind': AMBIENT_KIND,
        'names': [],
        'skeleton': write_blob(content),
        'buffers': [],
    }


def apply_ambient(units, early):
    """Gives values of one phase back; the list of those that failed, as in an ApplyResult."""
    failed = []
    by_name = {unit['id'].partition(':')[2]: unit for unit in units}
    for name, take, give, is_early in ADAPTERS:
        unit = by_name.get(name)
        if unit is None or is_early != early:
            continue
        Problems.unrestored.pop(state_name(name), None)
        try:
            value = MovedNamesUnpickler(io.BytesIO(read_blob(unit['skeleton']))).load()
            give(value)
            AMBIENT.values[name] = value
        except Exception as error:
            Problems.unrestored[state_name(name)] = error_text(error)
            message = '%s: %s: %s' % (name, type(error).__name__, error)
            failed.append({'unit': unit['id'], 'names': [], 'message': message})
        AMBIENT.versions[name] = unit['version']
    return failed


def give_settings_again() -> None:
    for name, give in SETTINGS.items():
        with restoring(state_name(name)):
            give(AMBIENT.values.get(name) or {})


def reset_ambient():
    """As at the start, for what was set since. The rest is set when its unit is applied."""
    AMBIENT.values.pop('cwd-identity', None)
    for name, take, give, early in ADAPTERS:
        if name in ('environment', 'path', 'cwd', *SETTINGS):
            with restoring(state_name(name)):
                give({'path': START['path'], 'cwd': NotebookFolder.now()}.get(name, {}))
                AMBIENT.values[name] = take()


@adapter('start-path', early=True)
class StartPath:
    """Saves the initial `sys.path`, to distinguish Python's own entries from the user's."""

    saved: list[str] = []

    @staticmethod
    def take() -> 'list[str] | None':
        return START['path'] if sys.path != START['path'] or StartPath.saved else ABSENT

    @staticmethod
    def give(value: list[str]) -> None:
        StartPath.saved = value


@adapter('path', early=True)
class SearchPath:
    @staticmethod
    def take():
        return list(sys.path)

    @staticmethod
    def give(value):
        import importlib

        # The standard library and the packages of another Python would break every import.
        others = [each for each in StartPath.saved if each not in START['path']]
        own = [each for each in START['path'] if each not in StartPath.saved]
        first = next((at for at, each in enumerate(value) if each in others), None)
        sys.path[:] = [each for each in value if each not in others]
        if first is not None:
            sys.path[first:first] = [each for each in own if each not in value]
        importlib.invalidate_caches()


@adapter('cwd-identity', early=True)
class DirectoryIdentity:
    """The working directory's inode. Earlier releases expect only a path in the adapter 'cwd'."""

    @staticmethod
    def take() -> 'Identity | None':
        path = WorkingDirectory.take()
        return identity_of(path) if path else ABSENT

    @staticmethod
    def give(value: Identity) -> None:
        """Enters a directory that was deleted and made again, for which 'cwd' has no change."""
        if inode_at('.') != value[1]:
            with contextlib.suppress(OSError):
                chdir(found_again(value))


@adapter('cwd', early=True)
class WorkingDirectory:
    @staticmethod
    def take():
        try:
            return getcwd()
        except FileNotFoundError:
            # The directory was deleted, so there is nothing to return to.
            return ABSENT

    @staticmethod
    def give(value):
        identity = AMBIENT.values.get('cwd-identity')
        if not identity or identity[0] != value:
            chdir(value)
        elif inode_at('.') != identity[1]:
            chdir(found_again(identity))
            if inode_at('.') != identity[1]:
                note_loss('directory', value)


@adapter('environment', early=True)
class Environment:
    """Keys that were set, changed or (None) removed since the start."""

    # The environment at the last look, and what it gave.
    seen = [None, {}]

    @staticmethod
    def take():
        now = getattr(os.environ, '_data', None)
        if now is None or now != Environment.seen[0]:
            Environment.seen = [dict(now or {}), Environment.changed()]
        return Environment.seen[1]

    @staticmethod
    def changed():
        start = START['environment']
        changed = {k: without_secrets(v) for k, v in os.environ.items()
                   if start.get(k) != v and is_users(k)}
        changed.update((k, None) for k in start if k not in os.environ and is_users(k))
        return changed

    @staticmethod
    def give(value):
        for key in Environment.take():
            if key not in value:
                put_variable(key, START['environment'].get(key))
        for key, text in value.items():
            # An earlier release may have saved a variable of its process.
            if is_users(key):
                put_variable(key, text and with_secrets(text))


@adapter('hidden-gpus', early=True, is_setting=True)
class HiddenGpus:
    """The value of CUDA_VISIBLE_DEVICES by which a cell has chosen the CPU."""

    @staticmethod
    def take() -> dict[str, str]:
        return {} if CARDS.hidden_by is None else {VISIBLE: CARDS.hidden_by}

    @staticmethod
    def give(value: dict[str, str]) -> None:
        if value.get(VISIBLE) != CARDS.hidden_by:
            CARDS.hidden_by = value.get(VISIBLE)
            CARDS.lend(CARDS.lease)


def is_users(key):
    return not key.startswith(OWN_ENVIRONMENT) and key not in PROCESS_VARIABLES


def put_variable(key, text):
    if text is None:
        os.environ.pop(key, None)
    else:
        os.environ[key] = text


@contextlib.contextmanager
def few_collections() -> Iterator[None]:
    """Imports make many objects and little garbage, so collecting it wastes their time."""
    before = gc.get_threshold()
    raised = (100 * before[0], *before[1:]) if before[0] < 10_000 else before
    gc.set_threshold(*raised)
    try:
        yield
    finally:
        # A module may have set its own.
        if gc.get_threshold() == raised:
            gc.set_threshold(*before)


@adapter('gpu-imports', early=True)
class ImportsThatLooked:
    @staticmethod
    def take() -> 'dict[str, bool] | None':
        return dict(GPU_IMPORTS.had_gpu) or ABSENT

    @staticmethod
    def give(value: dict[str, bool]) -> None:
        GPU_IMPORTS.had_gpu.update(value)


def import_waiting() -> None:
    """Makes the imports that waited for a lease. Seeds and settings stay as cells left them."""
    if GPU_IMPORTS.waiting and CARDS.lease:
        with keeping_settings():
            Imports.give(list(GPU_IMPORTS.waiting))


@contextlib.contextmanager
def keeping_settings() -> Iterator[None]:
    """Restores the random seeds and settings that imports inside the block have changed."""
    before = []
    for name, take, give, _ in ADAPTERS:
        with restoring(state_name(name)):
            before += [] if name in ABOUT_IMPORTS else [(name, take(), take, give)]
    try:
        yield
    finally:
        for name, value, take, give in before:
            with restoring(state_name(name)):
                if value is not ABSENT and take() != value:
                    give(value)


@adapter('import-folders', early=True)
class FoldersOfImports:
    """Where the user's modules were found, and in which directories they ran."""

    @staticmethod
    def take() -> 'tuple[dict[str, Identity], dict[str, Identity]] | None':
        names = Imports.take()
        return (IMPORT_FOLDERS.look(names), IMPORT_FOLDERS.ran_in) if names else ABSENT

    @staticmethod
    def give(both: tuple[dict[str, Identity], dict[str, Identity]]) -> None:
        def folder(table: dict[str, Identity], name: str) -> str:
            return found_again(table[name]) if name in table else ''

        value, IMPORT_FOLDERS.ran_in = both
        before, _ = AMBIENT.values.get('import-folders') or (None, None)
        IMPORT_FOLDERS.loaded, IMPORT_FOLDERS.files = value, None
        imported = set(AMBIENT.values.get('imports') or ()) & sys.modules.keys()
        if before is None:
            # While the first cell ran, this process may have imported an installed namesake.
            before = {name: each for name, each in value.items() if not is_installed_module(name)}
        IMPORT_FOLDERS.replaced = [
            name for name in imported & {*before, *value}
            if folder(before, name) != folder(value, name)]


def is_installed_module(name: str) -> bool:
    return is_installed(module_names(sys.modules.get(name)).get('__file__') or '')


@contextlib.contextmanager
def without_repeated_effects() -> Iterator[None]:
    """The restored `sys.path` and environment already have what modules did at their import.

    Cells may have changed that since. Only new paths stay, such as a library's temporary directory.
    """
    path, environment, directory = list(sys.path), Environment.take(), WorkingDirectory.take()
    figures = figure_managers()
    try:
        yield
    finally:
        # The next cell would show a module's figures a second time.
        close_figures_except(figures)
        first = next((at for at, each in enumerate(sys.path) if each in path), 0)
        sys.path[first:] = path + [each for each in sys.path[first:] if each not in path]
        Environment.give(environment)
        if directory and WorkingDirectory.take() != directory:
            chdir(directory)


@adapter('imports', early=True)
class Imports:
    """Modules loaded since the start, in order; loading them again runs their effects again."""

    # How many modules there were at the last look, and what it gave.
    seen = [0, ()]

    @staticmethod
    def take():
        if len(sys.modules) != Imports.seen[0]:
            names = dict.fromkeys((*Imports.loaded(), *GPU_IMPORTS.waiting, *not_imported()))
            Imports.seen = [len(sys.modules), tuple(names)]
        return Imports.seen[1] or ABSENT

    @staticmethod
    def loaded():
        for name, module in list(sys.modules.items()):
            if name in START['modules'] or name.split('.')[0] in KERNEL_PACKAGES:
                continue
            # Other names of a module, and modules that were made by hand, cannot be found again.
            spec = module_names(module).get('__spec__')
            if getattr(spec, 'name', None) == name and not is_lazy(module):
                yield name

    @staticmethod
    def give(value):
        missing = [name for name in value if name not in sys.modules]
        missing = GPU_IMPORTS.put_off(missing, bool(CARDS.lease))
        Imports.seen = [0, ()]
        if not missing:
            return
        with packages_at_rest(), few_collections(), GPU_IMPORTS.refused(), \
                LIBRARIES.repeating_imports(), IMPORT_GUARD.importing_unasked(), \
                without_repeated_effects():
            IMPORT_GUARD.expect(missing)
            for name in missing:
                NOT_IMPORTED.pop(name, None)
                # A unit that needs a missing module reports it when the unit is loaded.
                with contextlib.suppress(BaseException):
                    import_again(name)
        # Imports free much that the allocator would keep, and a standby may never use again.
        if hasattr(LIBC, 'malloc_trim'):
            LIBC.malloc_trim(0)


@adapter('extensions', early=True)
class Extensions:
    @staticmethod
    def take():
        return sorted(HELPER.shell.extension_manager.loaded)

    @staticmethod
    def give(value):
        for name in value:
            if name not in HELPER.shell.extension_manager.loaded:
                HELPER.shell.extension_manager.load_extension(name)
