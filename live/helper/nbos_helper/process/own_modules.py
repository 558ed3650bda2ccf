"""What modules beside the notebook keep in their variables, and in those of their classes."""

import contextlib
import sys
import types

from ..problems import noting
from ..support import place
from .ambient import START
from ..gpu.imports import GPU_IMPORTS
from ..pickling.caches import is_data
from ..naming import is_users_module, module_names
from .import_folders import is_unavailable
from .settings import Autoreload

CODE = (types.ModuleType, types.FunctionType, types.BuiltinFunctionType, type)


class OwnModules:
    """How many modules there were at the last look, and those that are the user's."""

    seen = [0, ()]

    @staticmethod
    def found():
        if len(sys.modules) != OwnModules.seen[0]:
            names = [name for name, module in list(sys.modules.items()) if is_own(name, module)]
            OwnModules.seen = [len(sys.modules), names]
        return OwnModules.last_found()

    @staticmethod
    def last_found() -> dict[str, types.ModuleType]:
        """For use outside a capture, where the number of modules differs from that inside."""
        return {name: sys.modules[name] for name in OwnModules.seen[1] if name in sys.modules}


def is_own(name, module):
    file = module_names(module).get('__file__')
    return (
        name not in START['modules'] and name != '__main__' and isinstance(file, str)
        and getattr(module_names(module).get('__spec__'), 'name', None) == name
        and is_users_module(name)
    )


@place('values of own modules')
class OwnValues:
    """(module, class or '', name) → value."""

    # The values of modules that this process could not import. A later process may be able to.
    unplaced: dict[tuple, object] = {}

    @staticmethod
    def take():
        found = {key: each for key, each in OwnValues.unplaced.items() if key[0] not in sys.modules}
        for name, module in OwnModules.found().items():
            for key, value in list(module_names(module).items()):
                if isinstance(value, type) and value.__module__ == name:
                    found.update(((name, key, own), each) for own, each in vars(value).items()
                                 if is_carried(own, each))
                elif is_carried(key, value):
                    found[name, '', key] = value
        return found

    @staticmethod
    def give(value):
        GPU_IMPORTS.import_now(name for name, _, _ in value)
        # The file may have been deleted or broken since its import, which must not pin.
        missing = set(filter(is_unavailable, dict.fromkeys(name for name, _, _ in value)))
        OwnValues.unplaced = {key: each for key, each in value.items() if key[0] in missing}
        for (name, cls, key), each in value.items():
            if name in missing:
                continue
            with noting(f'the variables of the module {name} could not be restored'):
                owner = sys.modules[name]
                # No cell can have set an attribute that is read-only, such as an enum's member.
                with contextlib.suppress(AttributeError, TypeError):
                    setattr(getattr(owner, cls) if cls else owner, key, each)


def is_carried(name, value):
    return name[:2] != '__' and not isinstance(value, CODE) and is_data(value)


def reload_changed():
    """As %autoreload does before a cell: done later, it would undo the values given."""
    reloader = Autoreload.reloader()
    if reloader is not None and reloader.enabled:
        with noting('%autoreload failed in this process'):
            reloader.check()
