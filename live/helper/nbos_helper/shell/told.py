"""Says once, under the cell that made it, what cannot go to another host with the notebook."""

from ..process_tree import Jobs
from ..support import ABSENT, adapter
from .activity import command_of, has_ended, is_benign_child
from ..gpu.cards import CARDS
from ..kernel import HELPER
from ..wire import Placeholder

# What libraries keep for their code in C, and no cell uses.
UNUSED = 'object of type PyCapsule'
# More names of one cell than this are counted.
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
    '%s keeps this notebook on its host until backward() has run, or for two idle hours by '
    'default. After a move the values remain, and backward() raises an error. '
    'If you need no gradient, use torch.no_grad() or .detach().'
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
    """Names that were told of, with what they were: no other host shall repeat it."""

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


def note_unreplicated(entries, remarks):
    """Called with what a record says of names that stay behind, before ambient units are taken."""
    fresh = [each for each in entries if is_news(each['name'], each['reason'])]
    Told.names |= {key_of(each['name'], each['reason']) for each in fresh}
    by_advice = {}
    for each in fresh:
        by_advice.setdefault(advice_for(each['reason']), []).append(each)
    Told.waiting += [advice % listed(group) for advice, group in by_advice.items()]
    for name, remark in remarks.items():
        if is_news(name, remark):
            Told.names |= {key_of(name, remark)}
            Told.waiting.append('`%s` has %s.' % (name, remark))


def note_jobs() -> None:
    for pid in set(Jobs.found) - Told.jobs:
        if not is_benign_child(pid):
            on_gpu = JOB_ON_GPU if CARDS.lease else ''
            Told.waiting.append(JOB % (command_of(pid), pid, pid) + on_gpu)
    Told.jobs = set(Jobs.found)


def advice_for(reason: str) -> str:
    if reason.startswith('graph of a tensor'):
        return GRAPH
    return OVER_LIMIT if reason.startswith(('the state of this', 'this kernel has')) else STAYS


def listed(entries: list) -> str:
    shown = ['`%s` (%s)' % (each['name'], kind_of(each['reason'])) for each in entries]
    more = len(shown) - NAMES_SHOWN
    return ', '.join(shown[:NAMES_SHOWN]) + (' and %d more' % more if more > 0 else '')


def key_of(name, reason):
    return '%s: %s' % (name, kind_of(reason))


def is_news(name, reason):
    if all(part.startswith(UNUSED) for part in reason.split('; ')):
        return False
    if name in HELPER.excluded or name[0] == '_' or name.startswith('Out['):
        return False
    if not Told.names.isdisjoint((name, key_of(name, reason))):
        return False
    value = HELPER.shell.user_ns.get(name)
    return type(value) is not Placeholder and not has_ended(value)


def waiting_note():
    """The lines for the cell that ends now, '' for none."""
    notes, Told.waiting = Told.waiting, []
    return ''.join('NotebookOS: %s\n' % note for note in notes)


def kind_of(reason):
    kind, _, name = reason.partition(': ')[0].partition(' of type ')
    return '%s object' % name if kind == 'object' else kind
