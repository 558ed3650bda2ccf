"""Settings that libraries keep outside their tables, and show through getters.

Each getter is read when its library is imported and after each cell; those that differ travel.
Only getters that start no device and no thread belong here.
"""

from collections.abc import Callable
from typing import Any

from ..gpu.imports import GPU_IMPORTS
from ..kernel import no_warnings
from ..library_tables import LIBRARIES
from ..naming import is_plain, is_users_module, loaded
from ..problems import losing, restoring
from ..support import ACCESSORS, adapter
from .ambient import state_name


@adapter('native-settings', early=True, is_setting=True)
class NativeSettings:
    """(package, name) → value, of the settings that are not as they were at the import."""

    packages: set = set()
    # (package, name) → (getter, setter, value at the import)
    known: dict = {}

    @staticmethod
    def learn() -> None:
        for package in ACCESSORS.keys() - NativeSettings.packages:
            module = loaded(package)
            if module is None:
                continue
            NativeSettings.packages.add(package)
            if is_users_module(package):
                continue
            with losing(f'some settings of {package} cannot be saved'), no_warnings():
                for name, get, put in ACCESSORS[package](module):
                    value = read(get)
                    if is_plain(value):
                        NativeSettings.known[package, name] = (get, put, value)

    @staticmethod
    def take() -> dict:
        with no_warnings():
            now = [(key, read(get), first) for key, (get, _, first) in NativeSettings.known.items()]
        return {key: value for key, value, first in now
                if value is not first and is_plain(value) and value != first}

    @staticmethod
    def give(value: dict) -> None:
        GPU_IMPORTS.import_now(package for package, _ in value)
        # In the order of their discovery: the older ways to set TF32 come before the newer one.
        for key, (get, put, first) in NativeSettings.known.items():
            wanted, now = value.get(key, first), read(get)
            if wanted != now and (key in value or is_plain(now)):
                with restoring(state_name('native-settings'), ' '.join(key)):
                    put(wanted)


def read(get: Callable) -> Any:
    try:
        return get()
    except Exception as error:
        return type(error)


LIBRARIES.after_import.append(NativeSettings.learn)
