"""The one rule for what ties a kernel to its process. Pins, notes and the status follow from it.

A name ties the kernel if this process has a part of its value that no other process would get.
"""

from __future__ import annotations

import sys
from typing import NamedTuple

from ..kernel import HELPER
from ..namespace.units import is_output
from ..naming import class_name
from ..pickling.pickler import UNPICKLABLE
from ..pickling.tensors import LIVE_GRAPH
from ..wire import Placeholder


class Pin(NamedTuple):
    # A `PinKind` of live/log/pins.ts.
    kind: str
    # The variable or place, or '' for a thread, a child or a widget.
    name: str
    reason: str

    def fields(self) -> tuple[str, str]:
        return self.kind, f'{self.name}: {self.reason}' if self.name else self.reason


def find_pins(unreplicated: list[dict], running: list[str]) -> list[Pin]:
    """Also marks the entries that lose nothing as `isGone`, which the status goes by.

    A variable of `nbos.exclude` keeps the kernel awake without a pin: its user has agreed to lose
    it in a move.
    """
    user_ns, values = HELPER.shell.user_ns, []
    for entry in unreplicated:
        name = entry['name']
        is_absent = name in HELPER.excluded and name not in user_ns
        if is_absent or is_output(name) or type(user_ns.get(name)) is Placeholder:
            entry['isGone'] = True
        if not entry.get('isGone') and name not in HELPER.excluded:
            reason = entry['reason'] = with_outer_class(entry['reason'], user_ns.get(name))
            values.append(Pin('graph' if reason == LIVE_GRAPH else 'value', name, reason))
    has_values = any(pin.kind == 'value' for pin in values)
    return [*(Pin('activity', '', reason) for reason in running), *values,
            *(Pin('widget', '', reason) for reason in ([] if has_values else open_controls()))]


def with_outer_class(reason: str, value: object) -> str:
    """Names the variable's class in place of an inner part, which its user has never seen."""
    if value is None or not reason.startswith(UNPICKLABLE):
        return reason
    return f'{UNPICKLABLE}{class_name(type(value))}: {reason.partition(": ")[2]}'


def open_controls() -> list[str]:
    """A slider or button works only in this process, also when no variable holds it.

    Controls are the widgets that can be disabled: a progress bar is none.
    """
    module = sys.modules.get('ipywidgets.widgets.widget')
    for widget in list(getattr(module, '_instances', {}).values()):
        if getattr(widget, 'disabled', None) is False:
            return ['a widget (%s) is open' % type(widget).__name__]
    return []
