"""The registry of what this process has recorded: its variables and its places."""

from ..namespace.registry import Registry
from ..support import PLACES
from .attached import attached_values
from .executor_only import HANDLERS_AND_LIMITS

# A view, so that it includes the places of modules that are imported later.
REGISTRY = Registry(places=PLACES.keys(), attached=attached_values)
REGISTRY.callbacks = frozenset([HANDLERS_AND_LIMITS])
