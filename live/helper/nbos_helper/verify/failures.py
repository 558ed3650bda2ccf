"""Variables that failed verification. Each pins the kernel until it is deleted or passes."""

from __future__ import annotations

from typing import Any, NamedTuple

from ..problems import Problems, restored_in_part
from ..support import adapter
from ..wire import Placeholder

PINNED = (
    '`%s` is not saved correctly (%s). The kernel stays on this host and does not hibernate while '
    'the variable exists. Write what you need of it to a file, and delete it when you are done. '
    'If you remove the cause instead, the check after the next cell passes.'
)
PINNED_BY_STATE = (
    '`%s` is not saved correctly (%s). The kernel stays on this host and does not hibernate until '
    'you take that change back, or give it up with `nbos sleep --force`.'
)
DAMAGED = (
    '`%s` was not saved correctly (%s), and the process that had the original has ended. %s'
)
UNLOADED = '`%s` could not be loaded in this process (%s). It is still saved: %s.'
LOAD_AGAIN = 'remove the cause, run `nbos sleep`, and then a cell'
UNDO = 'remove the cause and run `%s`'


class Failure(NamedTuple):
    reason: str
    # A failure lasts while the variable has the same object, or the same saved content.
    object_id: int
    unit: tuple[str, int]


@adapter('verification')
class Failures:
    """The reasons are saved too, so that a process which takes over can warn the user."""

    found: dict[str, Failure] = {}
    # Places and adapters that the last process to verify could not restore, with the reasons.
    elsewhere: dict[str, str] = {}
    inherited: dict[str, str] = {}
    told: set[str] = set()
    # The first variable of each unit that this process could not load, with the error.
    unloaded: dict[str, str] = {}

    @staticmethod
    def own() -> dict[str, str]:
        found = {name: each.reason for name, each in Failures.found.items()}
        return {**found, **Failures.elsewhere}

    @staticmethod
    def take() -> dict[str, str]:
        return {**Failures.inherited, **Failures.own()}

    @staticmethod
    def give(reasons: dict[str, str]) -> None:
        Failures.found, Failures.elsewhere, Failures.inherited = {}, {}, dict(reasons)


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


def failed_units(registry: Any) -> set[str]:
    return {registry.unit_of[root] for name in Failures.own()
            if (root := ('n', name)) in registry.unit_of}


def remember_unloaded(failed: list[dict]) -> None:
    for each in failed:
        names = [name for name in each['names'] if name.isidentifier() and name[:1] != '_']
        if names:
            Failures.unloaded[names[0]] = each['message'].partition('\n')[0]


def remedy_for(name: str) -> str:
    return 'Create the variable again.' if name.isidentifier() else 'Set that value again.'


def take_notes(user_ns: dict, registry: Any, undo: str) -> list[str]:
    """One note for each failure that the user has not been told of."""
    inherited, Failures.inherited = Failures.inherited, {}
    fresh = {name: reason for name, reason in Failures.own().items() if name not in Failures.told}
    Failures.told = set(Failures.own())
    unloaded, Failures.unloaded = Failures.unloaded, {}
    remedy = UNDO % undo if restored_in_part(registry.places) else LOAD_AGAIN
    return [*(DAMAGED % (name, reason, remedy_for(name)) for name, reason in inherited.items()
              if name not in Problems.unrestored),
            *(UNLOADED % (name, error, remedy) for name, error in unloaded.items()
              if name not in inherited and type(user_ns.get(name)) is Placeholder),
            *((PINNED if name.isidentifier() else PINNED_BY_STATE) % (name, reason)
              for name, reason in fresh.items())]
