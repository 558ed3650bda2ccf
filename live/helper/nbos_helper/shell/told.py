"""Says once, under the cell that made it, what cannot go to another host with the notebook."""

from ..namespace.units import is_output
from ..naming import class_name, type_name
from ..pickling.pickler import UNPICKLABLE
from ..pickling.refused import WIDGET, refusal_of
from ..pickling.tensors import LIVE_GRAPH
from ..problems import Problems
from ..process.recorded import REGISTRY
from ..process.sessions import Session
from ..process_tree import Jobs
from ..process.own_modules import OWN_VALUES
from ..support import ABSENT, PLACES, adapter
from .activity import command_of, is_benign_child, process_text
from ..gpu.cards import CARDS
from ..kernel import HELPER
from .pins import Pin

# A note names so many variables, and counts the rest.
NAMES_SHOWN = 5
STAYS = (
    '%s cannot be saved. Such variables prevent hibernation and are lost if the kernel moves. '
    'Delete them when you are done, and create them again after a move.'
)
OVER_LIMIT = (
    '%s is not saved, and is lost when this notebook moves. '
    'Delete large variables, or write them to files.'
)
GRAPH = (
    '%s is saved without its autograd graph. After hibernation or a move the values remain, and '
    'backward() raises an error. Until then, graphs keep this notebook on its host. '
    'If you need no gradient, use torch.no_grad() or .detach().'
)
RUNNING = '%s, which prevents hibernation. It ends if the kernel moves.'
CLOSE_WIDGETS = 'When you are done, call `ipywidgets.Widget.close_all()`'
OPEN_WIDGET = f'{RUNNING} {CLOSE_WIDGETS}.'
HOLDS_WIDGET = (
    '%s cannot be saved. Widgets prevent hibernation and are lost if the kernel moves. '
    f'{CLOSE_WIDGETS} and delete such variables.'
)
IN_LIBRARY = (
    '%s cannot be saved. This prevents hibernation until you end it, and is lost if the kernel '
    'moves.'
)
IN_SESSION = '%s cannot be saved whole until you end that run.'
UNREADABLE = (
    '%s cannot be read. This state prevents hibernation, and is lost if the kernel moves.'
)
JOB = (
    'the background job `%s` (process %d) ends with this kernel, and keeps the notebook from '
    'hibernating. Stop it with `!kill %d` when you no longer need it.'
)
JOB_ON_GPU = (
    ' If it uses a GPU that another notebook needs, it stands still until your next cell with a '
    'GPU. To keep a training going, run it in a cell, without `&`.'
)


@adapter('told')
class Told:
    """The keys of the notes so far. They are saved, so that no other process repeats a note."""

    names = frozenset()
    # What the next cell that ends has to say.
    waiting = []
    # Process ids of the background jobs that were told of.
    jobs = set()

    @staticmethod
    def take():
        return sorted(Told.names) or ABSENT

    @staticmethod
    def give(value):
        Told.names = frozenset(value)


def note_pins(pins: list[Pin], remarks: dict[str, str]) -> None:
    """Call before the ambient units are captured, because they include what was told."""
    jobs = set(map(process_text, Jobs.found))
    by_advice: dict[str, list[Pin]] = {}
    # A variable that only holds a library's active run need not be deleted.
    sessions = {pin.reason for pin in pins if type(PLACES.get(pin.name)) is Session}
    for pin in pins:
        if pin.reason not in jobs and is_news(key_of(pin)) and pin.name not in Told.names:
            advice = IN_SESSION if pin.outer and pin.reason in sessions else advice_for(pin)
            by_advice.setdefault(advice, []).append(pin)
    if STAYS in by_advice:
        # The variable usually is that thread or process, and one note is enough.
        by_advice.pop(RUNNING, None)
    Told.waiting += [advice % listed(group) for advice, group in by_advice.items()]
    for name, remark in remarks.items():
        if not is_output(name) and is_news(f'{name}: {kind_of(remark)}'):
            Told.waiting.append('`%s` has %s.' % (name, remark))
    note_jobs()


def is_news(key: str) -> bool:
    """True only the first time for each key."""
    if key in Told.names:
        return False
    Told.names |= {key}
    return True


def key_of(pin: Pin) -> str:
    """All graphs share one note, and so do all threads, all children and all tasks."""
    if pin.kind == 'graph':
        return LIVE_GRAPH
    return f'{pin.name}: {kind_of(pin.reason) if pin.name else pin.reason.split()[0]}'


def advice_for(pin: Pin) -> str:
    if pin.kind != 'value':
        return {'graph': GRAPH, 'widget': OPEN_WIDGET}.get(pin.kind, RUNNING)
    if kind_of(pin.reason) == WIDGET:
        return HOLDS_WIDGET
    if pin.name in PLACES and pin.name not in Problems.unsaved:
        return IN_LIBRARY
    record = REGISTRY.units.get(REGISTRY.unit_of.get(('n', pin.name)))
    if record is None and pin.name in Problems.unsaved:
        return UNREADABLE
    return STAYS if record is None or record.travels else OVER_LIMIT


def listed(pins: list[Pin]) -> str:
    more = len(pins) - NAMES_SHOWN
    return ', '.join(map(label_of, pins[:NAMES_SHOWN])) + (f' and {more} more' if more > 0 else '')


def label_of(pin: Pin) -> str:
    """The variable with its class, and with the kind of its unsaved part if users know that."""
    if not pin.name or pin.name in Problems.unsaved:
        return f'`{pin.name}` ({pin.reason})' if pin.name else pin.reason
    what, value = kind_of(pin.reason), HELPER.shell.user_ns.get(pin.name)
    if pin.name == OWN_VALUES and pin.outer:
        return f'`{pin.outer}` ({what})'
    outer = class_name(type(value))
    if value is not None and pin.kind == 'graph':
        what = outer
    elif pin.outer or value is not None and refusal_of(type(value)) is None and (
            type_name(type(value), '__name__') not in what):
        what = f'{outer}: {what}'
    return f'`{pin.name}` ({what})'


def kind_of(reason: str) -> str:
    return reason.partition(': ')[0].removeprefix(UNPICKLABLE).partition(' of type ')[0]


def note_jobs() -> None:
    for pid in set(Jobs.found) - Told.jobs:
        if not is_benign_child(pid):
            on_gpu = JOB_ON_GPU if CARDS.lease else ''
            Told.waiting.append(JOB % (command_of(pid), pid, pid) + on_gpu)
    Told.jobs = set(Jobs.found)


def waiting_note():
    """The lines for the cell that ends now, '' for none."""
    notes, Told.waiting = Told.waiting, []
    return ''.join('NotebookOS: %s\n' % note for note in notes)
