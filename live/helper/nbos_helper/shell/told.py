"""Notes for the user: queues them until a cell ends, and remembers which were already shown.

Pins get no note here. The toolbar shows pins, and the gateway reports when a pin has had an effect.
"""

from ..gpu.cards import CARDS
from ..namespace.units import is_output
from ..pickling.pickler import UNPICKLABLE
from ..process_tree import Jobs
from ..support import ABSENT, adapter
from .activity import command_of, is_benign_child

# A note names so many variables, and counts the rest.
NAMES_SHOWN = 5
JOB = (
    'the detached process `%s` (process %d) ends with this kernel. '
    'Stop it with `!kill %d` when you no longer need it.'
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
    # Ids of the detached processes that a note has already reported.
    jobs = set()

    @staticmethod
    def take():
        return sorted(Told.names) or ABSENT

    @staticmethod
    def give(value):
        Told.names = frozenset(value)


def note_remarks(remarks: dict[str, str]) -> None:
    """Call before the ambient units are captured, because they include what was told."""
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
