"""The requests `describe` and `compare`; see docs/reference/helper-protocol.md."""

from __future__ import annotations

import contextlib
import copy
import json
import pickle
from collections.abc import Iterator
from typing import Any

from ..gpu.cards import CARDS
from ..kernel import HELPER, no_interrupts, no_output, no_warnings
from ..namespace.apply import NeedsWrites, apply_state
from ..namespace.registry import Registry
from ..namespace.units import LAST_ERROR, is_output
from ..naming import class_name
from ..problems import ImportRefused, Problems
from ..process.ambient import AMBIENT_KIND, state_name
from ..process.import_guard import IMPORT_GUARD
from ..process.own_modules import path_in_module
from ..process.recorded import REGISTRY, values_to_save
from ..process.repeated_imports import not_imported
from ..process.streams import put_streams
from ..process.torch_contexts import contexts_aside
from ..support import PLACES
from ..verify.failures import MODULES_UNIT, Failure, Failures
from ..verify.fingerprint import MOST_REFERENCES, differences, fingerprint, variables_by_id
from ..verify.shapes import reader_of
from .activity import Background
from .backlog import BACKLOG
from .records import TRACKER, cuda_facts, marked_as_recording
from .unloaded import retry_before_cell

REASON_CHARS = 200
# Beside the units in `copies`: the places and adapters that the other process could not restore.
UNRESTORED_KEY = 'unrestored'
# The key in `copies` for the user's modules that write files or open connections when imported.
IMPORTS_KEY = 'imports'
# A note in the new process is enough for these. Hosts need not share their directories.
MAY_FAIL = (state_name('cwd'), state_name('warnings'), LAST_ERROR)


@contextlib.contextmanager
def reading_variables() -> Iterator[None]:
    with HELPER.lock, no_interrupts(), no_warnings(), contexts_aside(), marked_as_recording():
        try:
            yield
        finally:
            reader_of.cache_clear()


def values_of(record: Any, namespace: dict) -> dict[str, Any]:
    """A value that a cell only displayed is left out, because it must not pin the kernel."""
    return {name: namespace[name] for kind, name in record.roots
            if kind == 'n' and name in namespace and not is_output(name) and name != LAST_ERROR}


def handle_describe(request: dict) -> dict:
    """Describes the first units of `ids`, as many as fit into one answer."""
    with reading_variables():
        retry_before_cell()
        namespace, registry, unloadable = HELPER.shell.user_ns, REGISTRY, set()
        if any(record.is_waiting for record in map(REGISTRY.units.get, request['ids']) if record):
            namespace, registry, unloadable = load_on_host(request['units'])
        variables, copies, size = variables_by_id(namespace), {}, 0
        namespace = {**namespace, **registry.loaded_places}
        for unit_id in request['ids']:
            record = registry.units.get(unit_id)
            if record is None or record.is_waiting or unit_id in unloadable:
                copies[unit_id] = {}
            elif record.unloaded:
                copies[unit_id] = describe_failure(record.unloaded)
            else:
                copies[unit_id] = fingerprint(values_of(record, namespace), variables)
                size += copies[unit_id]['size']
            if size >= MOST_REFERENCES:
                break
        if unrestored := {**unloaded_places(), **Problems.unrestored}:
            copies[UNRESTORED_KEY] = unrestored
        refusals = [each for each in not_imported().values() if isinstance(each, ImportRefused)]
        if refusals:
            copies[IMPORTS_KEY] = {each.module: (each.kind, str(each)) for each in refusals}
    return {'copies': json.dumps(copies, separators=(',', ':')), 'gpu': cuda_facts()}


def describe_failure(unloaded: Any) -> dict:
    """Describes a failed load. Returns {} (unverified) if the sandbox or its absence caused it."""
    error = unloaded.error
    kind = error.kind if isinstance(error, ImportRefused) else ''
    if kind == 'untried' or isinstance(error, NeedsWrites):
        return {}
    # A module with side effects gets a single pin, so do not list each variable.
    names = [] if kind == 'acts' else list(unloaded.placeholders)
    return {'error': '' if kind == 'acts' else unloaded.message, 'names': names}


def unloadable_variables() -> list[dict]:
    """The variables that failed to load, and that no later cell or GPU lease would load either."""
    failures = [describe_failure(each.unloaded) for each in REGISTRY.unloaded()
                if not each.is_waiting]
    found = [(each['error'][:REASON_CHARS].strip().partition('\n')[0],
              [name for name in each['names'] if not is_output(name) and name != LAST_ERROR])
             for each in failures if each.get('error')]
    return [{'names': names, 'message': message} for message, names in found if names]


def unloaded_places() -> dict[str, str]:
    """The executor has not loaded a remainder either, so that is no failure of this process."""
    failed = [each.unloaded for each in REGISTRY.unloaded() if not each.is_waiting
              and describe_failure(each.unloaded).get('error') and not each.unloaded.is_remainder()]
    return {place: ': '.join([*filter(None, [', '.join(each.labels(place))]), each.message])
            for each in failed for place in each.entries}


def load_on_host(units: list[dict]) -> tuple[dict, Registry, set[str]]:
    """Loads units that wait for a GPU into host memory, in a namespace that is then discarded.

    Returns that namespace, its registry, and the ids of the units that only load on a GPU.
    """
    namespace, registry = dict(HELPER.shell.user_ns), copy.copy(REGISTRY)
    for name, table in vars(REGISTRY).items():
        if isinstance(table, (dict, set, list)):
            setattr(registry, name, copy.copy(table))
    # These classes are created anew. Updating them would bind their methods to this namespace.
    for class_id in REGISTRY.waiting_classes:
        registry.class_refs.pop(class_id, None)
    registry.waiting_classes, registry.index = {}, REGISTRY.index.copy()
    portable = [unit for unit in units
                if not pickle.loads(TRACKER.read_blob(unit['skeleton'])).get('needsGpu')]
    update = {'reset': False, 'units': portable, 'dropped': [], 'onHost': True}
    with no_output(), HELPER.shell.builtin_trap, IMPORT_GUARD.importing_unasked():
        failed = apply_state(namespace, update, registry, TRACKER.read_blob)['failed']
    put_streams()
    if failed:
        CARDS.look(may_have_tried=True)
    # Code that asks for CUDA while it is loaded fails here, but works under a lease.
    needs_gpu = CARDS.state() != 'off' or len(portable) < len(units)
    return namespace, registry, {each['unit'] for each in failed if needs_gpu}


def handle_compare(request: dict) -> dict:
    """Gives each described unit an outcome: `checked`, `skipped` or `outdated`."""
    before, outcomes = (Failures.own(), Failures.imports), {}
    with reading_variables():
        variables = variables_by_id(HELPER.shell.user_ns)
        copies = json.loads(request['copies'])
        unrestored = copies.pop(UNRESTORED_KEY, {})
        refusals = copies.pop(IMPORTS_KEY, {})
        Failures.imports = {name: why for name, (kind, why) in refusals.items() if kind == 'acts'}
        is_untried = any(kind == 'untried' for kind, _ in refusals.values())
        namespace = {**HELPER.shell.user_ns, **values_to_save()}
        for unit_id, described in copies.items():
            record = REGISTRY.units.get(unit_id)
            if unit_id.startswith(AMBIENT_KIND + ':'):
                is_skipped = is_untried and unit_id == MODULES_UNIT
                outcomes[unit_id] = 'skipped' if is_skipped else 'checked'
            elif record is None or record.version != request['versions'].get(unit_id):
                outcomes[unit_id] = 'outdated'
            else:
                outcomes[unit_id] = check_unit(record, described, namespace, variables)
        Failures.elsewhere = {name: f'another process cannot restore it: {error}'
                              for name, error in unrestored.items() if name not in MAY_FAIL}
    if (Failures.own(), Failures.imports) != before:
        # The next `collect` must make a record, although no code has run.
        HELPER.verified = False
    return {'outcomes': outcomes}


def check_unit(record: Any, described: dict, namespace: dict, variables: dict[int, str]) -> str:
    # An unloaded unit has no live values in this process to compare with.
    values = {} if record.unloaded else values_of(record, namespace)
    if not described:
        return 'skipped' if values else 'checked'
    if 'error' in described:
        error = described['error'][:REASON_CHARS].strip().partition('\n')[0]
        reasons = {name: f'another process cannot load this {class_name(type(value))}: {error}'
                   for name, value in values.items()
                   if name not in PLACES and name in described.get('names', values)}
    else:
        found = differences(values, variables, described)
        reasons = {}
        for name, (path, owner, problem) in found.items():
            cls = type(values[name])
            shown = owner if cls in (dict, list, tuple) else class_name(cls)
            path = path_in_module(path, values[name])
            reasons[name] = f'{shown}: {path} {problem} in another process'
        # A difference proves nothing if the original may have changed since it was recorded.
        if reasons:
            Background.look(REGISTRY.idle_workers)
        if reasons and (HELPER.foreign or BACKLOG.cells or record.id in BACKLOG.unchecked):
            return 'outdated'
    for name, value in values.items():
        if name in reasons:
            Failures.found[name] = Failure(
                reasons[name], id(value), (record.id, record.version), 'error' not in described)
        else:
            Failures.found.pop(name, None)
    return 'checked'
