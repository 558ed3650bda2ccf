"""Which units on cards a cell can touch, and so how many cards it needs."""

from __future__ import annotations

import re
from typing import Any

from ..cell_names import ALL_NAMES, READ_CHARACTERS, names_of_text
from ..gpu.cards import CARDS
from ..gpu.copies import CALLS_CUDA
from ..gpu.imports import GPU_IMPORTS
from ..kernel import HELPER
from ..namespace.apply import bind
from ..namespace.units import LAST_OUTPUTS
from ..process.recorded import REGISTRY
from ..support import adapter

# Functions and magics that reach variables which the cell does not name.
REACH_ALL = frozenset('exec eval globals locals vars user_ns whos run store reset xdel'.split())
WORD = re.compile(r'[^\W\d]\w*')


def names_in(code: str) -> frozenset[str] | None:
    """Narrower than `names_reached`: a magic or a shell command reaches only what it names."""
    names = ALL_NAMES if len(code) > READ_CHARACTERS else names_of_text(code)
    if names is not ALL_NAMES:
        return names
    # Prose in comments and words of commands such as `!docker run` are no calls.
    text = re.sub(r'(?m)^\s*#.*', '', code)
    calls = WORD.findall(re.sub(r'(?m)^\s*!.*', '', text))
    return frozenset(WORD.findall(text)) if REACH_ALL.isdisjoint(calls) else ALL_NAMES


def units_reached(registry: Any, names: frozenset[str] | None,
                  follows_code: bool = True) -> set[str]:
    if names is None:
        return set(registry.units)
    roots = [('n', name) for name in names]
    roots += [('n', f'Out[{name[1:]}]') for name in names if name[:1] == '_']
    roots += [('n', f'Out[{count}]') for name, count in LastOutputs.take().items() if name in names]
    if 'Out' in names:
        roots += [root for root in registry.unit_of if root[1].startswith('Out[')]
    found = set()
    while roots:
        record = registry.units.get(registry.unit_of.get(roots.pop()))
        if record is None or record.id in found:
            continue
        mentioned = record.globals if follows_code else ()
        if '*' in mentioned:
            return set(registry.units)
        found.add(record.id)
        roots += [('n', name) for name in mentioned] + [('c', key) for key in record.classes]
    return found


def cards_reached(registry: Any, names: frozenset[str] | None, follows_code: bool = True) -> int:
    reached = units_reached(registry, names, follows_code)
    return max((registry.units[unit_id].cards for unit_id in reached), default=0)


def cards_needed(registry: Any, code: str) -> int:
    """Once CUDA has started, any use of a GPU library needs a card: it blocks while parked."""
    names = names_in(code)
    records = [registry.units[unit_id] for unit_id in units_reached(registry, names)]
    calls_cuda = CARDS.has_started and (
        any(record.calls_cuda for record in records)
        or ('import' in code and any(CALLS_CUDA.match(name.encode()) for name in names or ())))
    imports = 'import' in code and any(name in GPU_IMPORTS.waiting for name in WORD.findall(code))
    return max([int(calls_cuda or imports), *(record.cards for record in records)])


@adapter('last-outputs')
class LastOutputs:
    """Saves `_`, `__` and `___` as numbers in `Out`, in a kernel with GPU or opaque values.

    As variables they would join the unit of a value that a cell has shown, and each later output
    would change that unit. A model would be read again, and an undo would replace an opaque object.
    """

    is_used = False

    @staticmethod
    def take() -> dict[str, int]:
        user_ns = HELPER.shell.user_ns
        outputs = user_ns.get('Out')
        is_wanted = LastOutputs.is_used or CARDS.has_started or REGISTRY.opaque
        if not is_wanted or not isinstance(outputs, dict):
            return {}
        counts = {id(value): count for count, value in outputs.copy().items()}
        return {name: counts[id(user_ns[name])] for name in LAST_OUTPUTS
                if name in user_ns and id(user_ns[name]) in counts}

    @staticmethod
    def give(value: dict[str, int]) -> None:
        LastOutputs.is_used = bool(value)
        user_ns = HELPER.shell.user_ns
        for name, count in value.items():
            if count in user_ns.get('Out', {}):
                bind(user_ns, name, user_ns['Out'][count])
