"""The one rule for what ties a kernel to its process. Pins and the status follow from it.

A name ties the kernel if this process has a part of its value that no other process would get.
"""

from __future__ import annotations

import gc
import re
import sys
from typing import NamedTuple

from .. import sandbox
from ..gpu.overlaps import overlapping
from ..kernel import HELPER
from ..loss import LEFTOVER, Loss, listed
from ..namespace.units import is_output
from ..naming import class_name, type_name
from ..pickling.caches import UNSAVED_RESULTS
from ..pickling.pickler import UNPICKLABLE
from ..pickling.refused import refusal_of
from ..pickling.tensors import LIVE_GRAPH
from ..problems import Problems, losing
from ..process.executor_only import process_only_reasons
from ..process.import_folders import IMPORT_FOLDERS
from ..process.library_state import library_state
from ..process.own_modules import OWN_VALUES, OwnValues, variable_name
from ..process.portable import CODE
from ..process.recorded import REGISTRY
from ..process.set_up import Unrepeated
from ..process.untested import OPAQUE, opaque_variables
from ..process.world import Drift
from ..room import NO_DISK, NO_MEMORY
from ..wire import Placeholder
from .activity import Activity
from .leftovers import take_leftovers
from .probes import FailedProbes

NAMES_INNER_CLASS = re.compile(r"TypeError: cannot pickle '[^']*' object")
MADE_ANEW = 'it cannot be saved, so the import of its module would make it anew'
NO_SANDBOX = 'you would have to import it again, because this system lacks Landlock'
CACHES = f'it has {UNSAVED_RESULTS}'
# The class after a description such as "lock" tells the user nothing more.
INNER_CLASS = re.compile(r'(?<!^object) of type [\w.]+')
UNSAVABLE = ': it cannot be saved'
SHARES_GPU_MEMORY = 'GPU memory in common with %s, which a new process would copy'
NOT_REPEATED = 'a new process would not repeat %s'
# Of each kind.
MAX_CAVEATS = 20
SEARCH_DEPTH, SEARCH_WIDTH = 3, 50


class Pin(NamedTuple):
    # A `PinKind` of live/protocol/log/reasons-to-keep-process.ts.
    kind: str
    # The variable or place, or '' for a thread, a child or a widget.
    name: str
    reason: str
    # The variable's class, if the reason is about a part of it. For OWN_VALUES, the variable.
    outer: str = ''
    # What a new process would lack. None if that process finds out by itself, or lacks nothing.
    loss: Loss | None = None

    def text(self) -> str:
        return f'{self.outer}: {self.reason}' if self.outer else self.reason

    def line(self) -> str:
        return f'{self.name}: {self.text()}' if self.name else self.reason


def find_pins(unreplicated: list[dict], running: list[Activity]) -> list[Pin]:
    """Also marks the entries that lose nothing as `isGone`, which the status goes by.

    A variable of `nbos.exclude` keeps the kernel awake without a pin: its user has agreed to lose
    it in a move.
    """
    user_ns, values = HELPER.shell.user_ns, []
    # A tensor that was loaded without its graph has its values, and is saved as it is now.
    unreplicated[:] = [entry for entry in unreplicated
                       if not (entry.get('isGone') and entry['reason'] == LIVE_GRAPH)]
    for entry in unreplicated:
        name = entry['name']
        if name in HELPER.excluded:
            entry['isExcluded'] = True
        is_absent = name in HELPER.excluded and name not in user_ns
        if is_absent or is_output(name) or type(user_ns.get(name)) is Placeholder:
            entry['isGone'] = True
        if not entry.get('isGone') and name not in HELPER.excluded:
            values.append(with_loss(pin_of(name, entry['reason'], user_ns.get(name))))
            entry['reason'] = values[-1].text()
    take_leftovers([pin.name for pin in values if pin.loss.kind == LEFTOVER])
    has_values = any(pin.kind == 'value' for pin in values)
    return [*(Pin('activity', '', each.text(), loss=loss_of(each)) for each in running),
            *values,
            *(Pin('widget', '', reason, loss=Loss('widget'))
              for reason in ([] if has_values else open_controls()))]


def loss_of(activity: Activity) -> Loss | None:
    if activity.pid in REGISTRY.pool_workers:
        return None
    return Loss('viewer', activity.viewer) if activity.viewer else Loss('work', activity.subject)


def with_loss(pin: Pin) -> Pin:
    """Decides from the worst part of the value. Nothing puts a placeholder into a module."""
    causes, is_place = REGISTRY.causes.get(pin.name) or {'unsaved'}, pin.name in REGISTRY.places
    if causes == {'graph'} or causes <= {'graph', 'loader'} and not is_place:
        cause = min(causes)
        return pin._replace(kind=cause, loss=Loss(cause, pin.name))
    what = INNER_CLASS.sub('', pin.reason.removesuffix(UNSAVABLE))
    if 'unsaved' in causes or is_place:
        subject = pin.outer if pin.name == OWN_VALUES and pin.outer else pin.name
        return pin._replace(loss=Loss('unsaved', subject, what))
    return pin._replace(loss=Loss('placeholder', pin.name, what.partition(': ')[0]))


def caveat_pins() -> list[Pin]:
    """The pins for what is saved, but may be different in a new process."""
    opaque = [Pin('opaque', name, OPAQUE, cls) for name, cls in opaque_variables().items()]
    opaque += [Pin('opaque', name, MADE_ANEW) for name in OwnValues.unsaved]
    if IMPORT_FOLDERS.ran_in and not sandbox.landlock_version():
        opaque += [Pin('opaque', name, NO_SANDBOX)
                   for name in IMPORT_FOLDERS.ran_in if name in sys.modules]
    calls = Unrepeated.made_here()
    libraries, probes = [], FailedProbes.reason
    with losing('the state of untested libraries could not be looked for'):
        libraries = library_state()
    others = [*((each, Loss('process', each)) for each in process_only_reasons()), *libraries,
              *((each, Loss('process', each))
                for each in sorted(Problems.at_risk & Problems.others.keys()))]
    return [
        *([Pin('interpreter', '', probes, loss=Loss('interpreter', '', probes))] if probes else []),
        *opaque[:MAX_CAVEATS],
        *(Pin('changed', '', reason) for reason in Drift.reasons),
        *(Pin('cache', name, CACHES) for name in OwnValues.caching[:MAX_CAVEATS]),
        *([Pin('setting', '', NOT_REPEATED % listed(calls, ', '))] if calls else []),
        *remark_pins()[:MAX_CAVEATS],
        *(Pin('state', '', reason, loss=loss) for reason, loss in others[:MAX_CAVEATS]),
    ]


def remark_pins() -> list[Pin]:
    """A class has no name of its own here, and a value that a cell only displayed has no pin."""
    found = [(key if kind == 'n' else 'a class', remark)
             for (kind, key), remarks in sorted(REGISTRY.remarks.items())
             if (kind, key) in REGISTRY.unit_of and not is_output(key) for remark in remarks]
    pairs = overlapping((name, ranges) for name, ranges in REGISTRY.gpu_ranges.items()
                        if ('n', name) in REGISTRY.unit_of and not is_output(name))
    found += [(name, SHARES_GPU_MEMORY % other) for name, other in dict.fromkeys(pairs)]
    return [Pin('cache', name, CACHES) if remark == UNSAVED_RESULTS
            else Pin('state', name, f'it has {remark}', loss=Loss('differs', name, remark))
            for name, remark in found]


def pin_of(name: str, reason: str, value: object) -> Pin:
    """Names the variable's class, because its user may never have seen the unsaved part."""
    cls = type(value)
    if reason == LIVE_GRAPH:
        return Pin('value', name, reason)
    if reason == NO_DISK:
        return Pin('disk', name, reason)
    if reason.endswith(NO_MEMORY):
        return Pin('memory', name, NO_MEMORY)
    if name == OWN_VALUES:
        what = reason.partition(': ')[0]
        paths = (key for key, each in OwnValues.take().items() if holds_refused(each, what))
        return Pin('value', name, reason, variable_name(next(paths, ())))
    if type_name(cls, '__module__') == 'builtins' or refusal_of(cls) is not None:
        return Pin('value', name, reason)
    if reason.startswith(UNPICKLABLE):
        error = reason.partition(': ')[2].partition('; ' + UNPICKLABLE)[0]
        error = NAMES_INNER_CLASS.sub('it cannot be pickled', error)
        return Pin('value', name, f'{UNPICKLABLE}{class_name(cls)}: {error}')
    is_named = type_name(cls) in reason.partition(': ')[0].split()
    return Pin('value', name, reason, '' if is_named else class_name(cls))


def holds_refused(value: object, what: str, depth: int = SEARCH_DEPTH) -> bool:
    """Whether the value's first few parts include one of the unsaved kind `what`."""
    refusal, name = refusal_of(type(value)), type_name(type(value))
    kind = refusal(value) if callable(refusal) else refusal
    if what in (kind, f'{kind} of type {name}' if kind else UNPICKLABLE + name):
        return True
    if depth == 0 or isinstance(value, CODE):
        return False
    parts = gc.get_referents(value)[:SEARCH_WIDTH]
    return any(holds_refused(each, what, depth - 1) for each in parts)


def open_controls() -> list[str]:
    """A slider or button works only in this process, also when no variable holds it.

    Controls are the widgets that can be disabled: a progress bar is none.
    """
    module = sys.modules.get('ipywidgets.widgets.widget')
    for widget in list(getattr(module, '_instances', {}).values()):
        if getattr(widget, 'disabled', None) is False:
            return ['a widget (%s) is open' % type(widget).__name__]
    return []
