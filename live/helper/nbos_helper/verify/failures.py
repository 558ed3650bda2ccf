"""Variables that failed verification. Each pins the kernel until it is deleted or passes."""

from __future__ import annotations

import sys
from typing import Any, NamedTuple

from ..loss import Loss
from ..namespace.unloaded import NOT_LOADED
from ..problems import Problems
from ..process.world import Drift
from ..support import adapter

PINNED = (
    '`%s` is not saved correctly (%s). The kernel stays on this host and does not hibernate while '
    'the variable exists. Write what you need of it to a file, and delete it when you are done. '
    'If you remove the cause instead, the check after the next cell passes.'
)
PINNED_BY_STATE = (
    '`%s` is not saved correctly (%s). The kernel stays on this host and does not hibernate until '
    'you take that change back, or give it up with `nbos sleep --force`.'
)
# Rechecking this unit starts a verification, which tries the user's modules again.
MODULES_UNIT = 'ambient:own-modules'


class Failure(NamedTuple):
    reason: str
    # A failure lasts while the variable has the same object, or the same saved content.
    object_id: int
    unit: tuple[str, int]
    # True if the loaded copy differs; False if the verifying process could not load the value.
    differs: bool


@adapter('verification')
class Failures:
    """The reasons are saved too, so that a process which takes over can warn the user."""

    found: dict[str, Failure] = {}
    # Places and adapters that the last process to verify could not restore, with the reasons.
    elsewhere: dict[str, str] = {}
    inherited: dict[str, str] = {}
    told: set[str] = set()
    # The user's modules that write or connect at their import, with what they do.
    imports: dict[str, str] = {}

    @staticmethod
    def own() -> dict[str, str]:
        found = {name: each.reason for name, each in Failures.found.items()}
        return {**found, **Failures.elsewhere}

    @staticmethod
    def take() -> dict[str, str]:
        """A value that did not load is not damaged: a later process loads it, or says why not."""
        differing = {name: each.reason for name, each in Failures.found.items() if each.differs}
        return {**Failures.inherited, **differing}

    @staticmethod
    def give(reasons: dict[str, str]) -> None:
        Failures.found, Failures.elsewhere, Failures.inherited = {}, {}, dict(reasons)
        Failures.imports = {}


def remaining_failures(user_ns: dict, registry: Any) -> dict[str, str]:
    """Forgets variables that were deleted, replaced or excluded. Returns the others' reasons."""
    for name, failure in list(Failures.found.items()):
        record = registry.units.get(registry.unit_of.get(('n', name)))
        # A place has a new dictionary at each capture, so only a new check can clear its failure.
        is_same = record is not None and (
            name in registry.places or id(user_ns.get(name)) == failure.object_id
            or (record.id, record.version) == failure.unit)
        if not is_same:
            del Failures.found[name]
    for name in Failures.elsewhere.keys() & registry.places - registry.bound.keys():
        del Failures.elsewhere[name]
    return Failures.own()


def import_pin_reasons() -> list[str]:
    Failures.imports = {name: why for name, why in Failures.imports.items() if name in sys.modules}
    return [f'{why}, so no other process may import it unasked'
            for why in sorted(set(Failures.imports.values()))]


def failed_units(registry: Any) -> set[str]:
    units = {registry.unit_of[root] for name in Failures.own()
             if (root := ('n', name)) in registry.unit_of}
    return units | ({MODULES_UNIT} if Failures.imports else set())


def take_damaged(registry: Any) -> list[Loss]:
    """The values whose copies differed from the originals in the process that has ended."""
    inherited, Failures.inherited = Failures.inherited, {}
    # Skip unloaded values: they are not damaged, and shell/unloaded.py reports them.
    unloaded = {name.removesuffix(NOT_LOADED) for record in registry.unloaded()
                for name in record.unloaded.names()}
    return [Loss('damaged', name, reason) for name, reason in inherited.items()
            if name not in Problems.unrestored and name not in unloaded
            and (name in registry.bound or not name.isidentifier())]


def take_notes() -> list[str]:
    """One note for each failure of this process that the user has not been told of."""
    # While a module is being edited, failures are to be expected. They pin without a note.
    own = {} if Drift.reasons else Failures.own()
    fresh = {name: reason for name, reason in own.items() if name not in Failures.told}
    Failures.told = set(own)
    return [(PINNED if name.isidentifier() else PINNED_BY_STATE) % (name, reason)
            for name, reason in fresh.items()]
