"""Chooses the units with which `%restore` takes some variables from another saved state.

The agent cannot do this itself, because only a unit's pickle tells which classes the unit needs.
"""

from __future__ import annotations

import pickle
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from ..buffers.blobs import inline_blob
from ..naming import type_name
from .registry import Registry, UnitRecord
from .units import LAST_ERROR, PATCHED_FORMAT, is_output
from .unloaded import NOT_LOADED, Part, remainder_skeleton, unwrapped

# A table or array is a result: it never acts on the variable with which it shares an index or data.
RESULT_PACKAGES = ('pandas', 'numpy')


class Outline(NamedTuple):
    """The ids of the classes that a unit defines and uses, and whether it needs a GPU."""

    defines: set[str]
    uses: set[str]
    needs_gpu: bool


class Selection:
    def __init__(self, user_ns: dict, registry: Registry, source: list[dict],
                 read_blob: Callable) -> None:
        self.user_ns, self.registry, self.read_blob = user_ns, registry, read_blob
        self.source = {unit['id']: unit for unit in source}
        self.unit_of = {name: unit for unit in source for name in lasting(unit['names'])}
        self.outlines: dict[str, Outline] = {}
        # id of a unit of the source → the names that it brings
        self.brought: dict[str, list[str]] = {}
        # the units of this process that have a name or a class which is brought
        self.touched: dict[str, UnitRecord] = {}

    def outline(self, unit_id: str) -> Outline:
        if unit_id not in self.outlines:
            unit, outer = unwrapped(self.source[unit_id], self.read_blob)
            if outer['v'] == PATCHED_FORMAT:
                outer = pickle.loads(self.read_blob(unit['buffers'][0]))
            self.outlines[unit_id] = Outline({key for key, _ in outer['classes']},
                                             set(outer['refers'][0]), 'cards' in outer)
        return self.outlines[unit_id]

    def add_variable(self, name: str) -> None:
        """Brings a variable, and those that share objects with it in the source or here."""
        waiting = [name]
        while waiting:
            unit = self.unit_of[waiting.pop()]
            if unit['id'] in self.brought:
                continue
            names = self.brought[unit['id']] = lasting(unit['names'])
            roots = [*(('n', each) for each in names),
                     *(('c', each) for each in self.outline(unit['id']).defines)]
            for unit_id in {self.registry.unit_of.get(root, '') for root in roots} - {''}:
                record = self.touched[unit_id] = self.registry.units[unit_id]
                waiting += [each for each in lasting(keys_of(record, 'n'))
                            if each in self.unit_of and not self.is_result(each)]

    def add_missing_classes(self) -> None:
        """Brings the classes that this process lacks, but leaves their names as they are now."""
        while missing := {key for unit_id in self.brought for key in self.outline(unit_id).uses
                          if ('c', key) not in self.registry.unit_of} - self.brought_classes():
            unit_id = next((each for each in self.source if missing & self.outline(each).defines),
                           None)
            if unit_id is None:
                return
            self.brought[unit_id] = [name for name in lasting(self.source[unit_id]['names'])
                                     if ('n', name) not in self.registry.unit_of]

    def brought_classes(self) -> set[str]:
        return {key for unit_id in self.brought for key in self.outline(unit_id).defines}

    def is_result(self, name: str) -> bool:
        module = type_name(type(self.user_ns.get(name)), '__module__')
        return module.partition('.')[0] in RESULT_PACKAGES

    def answer(self) -> dict[str, Any]:
        """See `UnitSelection` in live/agent/undo/partial-restore.ts."""
        names = {name for each in self.brought.values() for name in each}
        classes = self.brought_classes()
        staying = {unit_id: [name for name in lasting(keys_of(record, 'n')) if name not in names]
                   for unit_id, record in self.touched.items()}
        return {
            'brought': [part_of(*each) for each in self.brought.items()],
            'replaced': list(self.touched),
            'staying': [part_of(unit_id, left) for unit_id, left in staying.items()
                        if left or not classes.issuperset(keys_of(self.touched[unit_id], 'c'))],
            'detached': [name for left in staying.values() for name in left
                         if not self.is_result(name)],
            'needsGpu': any(record.cards for record in self.touched.values())
            or any(self.outline(unit_id).needs_gpu for unit_id in self.brought),
        }


def select_units(user_ns: dict, registry: Registry, request: dict, read_blob: Callable) -> dict:
    selection = Selection(user_ns, registry, request['units'], read_blob)
    for name in request['names']:
        selection.add_variable(name)
    selection.add_missing_classes()
    return selection.answer()


def lasting(names: Iterable[str]) -> list[str]:
    """Leaves out what a cell has only displayed or raised."""
    return [name for name in names
            if not (is_output(name) or name == LAST_ERROR or name.endswith(NOT_LOADED))]


def keys_of(record: UnitRecord, wanted: str) -> list[str]:
    return [key for kind, key in record.roots if kind == wanted]


def part_of(unit_id: str, names: list[str]) -> dict[str, Any]:
    return {'id': unit_id, 'names': names,
            'skeleton': inline_blob(remainder_skeleton(Part(names, {})))}
