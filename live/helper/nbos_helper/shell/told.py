"""Says once, under the cell that made it, what cannot go to another host with the notebook."""

from .activity import has_ended
from ..process.ambient import ABSENT, adapter
from ..kernel import HELPER
from ..wire import Placeholder

# What libraries keep for their code in C, and no cell uses.
UNUSED = 'object of type PyCapsule'
# More names of one cell than this are counted.
NAMES_SHOWN = 5


@adapter('told')
class Told:
    """Names that were told of, with what they were: no other host shall repeat it."""

    names = frozenset()
    # What the next cell that ends has to say.
    waiting = []

    @staticmethod
    def take():
        return sorted(Told.names) or ABSENT

    @staticmethod
    def give(value):
        Told.names = frozenset(value)


def note_unreplicated(entries):
    """Called with what a record says of names that stay behind, before ambient units are taken."""
    fresh = [each for each in entries if is_news(each['name'], each['reason'])]
    Told.names |= {key_of(each['name'], each['reason']) for each in fresh}
    Told.waiting += fresh


def key_of(name, reason):
    return '%s: %s' % (name, kind_of(reason))


def is_news(name, reason):
    if all(part.startswith(UNUSED) for part in reason.split('; ')):
        return False
    if name in HELPER.excluded or not name.isidentifier() or name[0] == '_':
        return False
    if not Told.names.isdisjoint((name, key_of(name, reason))):
        return False
    value = HELPER.shell.user_ns.get(name)
    return type(value) is not Placeholder and not has_ended(value)


def waiting_note():
    """The line for the cell that ends now, '' for none."""
    entries, Told.waiting = Told.waiting, []
    if not entries:
        return ''
    shown = ['`%s` (%s)' % (each['name'], kind_of(each['reason'])) for each in entries]
    more = len(shown) - NAMES_SHOWN
    text = ', '.join(shown[:NAMES_SHOWN]) + (' and %d more' % more if more > 0 else '')
    return ('NotebookOS: %s cannot go along when this notebook moves to another host. '
            'Make it again then.\n' % text)


def kind_of(reason):
    kind, _, name = reason.partition(': ')[0].partition(' of type ')
    return '%s object' % name if kind == 'object' else kind
