"""The registry of what this process has recorded: its variables and its places."""

from ..namespace.registry import Registry
from ..support import PLACES
from .attached import attached_values
from .executor_only import HANDLERS_AND_LIMITS
from .own_modules import OWN_VALUES, OwnValues


def values_to_save() -> dict[str, dict]:
    """The values of all places, without those that an import provides for unloaded variables.

    A standby would take these for the user's assignments, and give up the saved values.
    """
    found = attached_values()
    own = found.get(OWN_VALUES, {})
    for record in REGISTRY.unloaded():
        stand_ins = record.unloaded.stand_ins
        for at, (key,) in (record.unloaded.entries.get(OWN_VALUES) or {}).items():
            has_stand_in = key in own and (OWN_VALUES, at) in stand_ins
            if has_stand_in and own[key] is stand_ins[OWN_VALUES, at]:
                del own[key]
    return found


# A view, so that it includes the places of modules that are imported later.
REGISTRY = Registry(places=PLACES.keys(), attached=values_to_save)
REGISTRY.callbacks = frozenset([HANDLERS_AND_LIMITS])
REGISTRY.sifters = {OWN_VALUES: OwnValues.sift}
