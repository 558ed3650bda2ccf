"""Notes for the user: queues them until a cell ends.

Pins get no note here. The toolbar shows pins, and the gateway reports when a pin has had an effect.
"""

from ..gpu.cards import CARDS
from ..process_tree import Jobs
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


class Told:
    # What the next cell that ends has to say.
    waiting = []
    # Ids of the detached processes that a note has already reported.
    jobs = set()


def note_jobs() -> None:
    for pid in set(Jobs.found) - Told.jobs:
        if not is_benign_child(pid):
            on_gpu = JOB_ON_GPU if CARDS.lease else ''
            Told.waiting.append(JOB % (command_of(pid), pid, pid) + on_gpu)
    Told.jobs = set(Jobs.found)
