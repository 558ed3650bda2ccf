"""Changes a large graph at random, and compares it with what a fresh process makes of its units.

Arguments: the folder of the helper, a folder for large buffers, a seed.
Prints how many changes travelled as a patch.
"""

import pickle
import random
import sys

from state_side import Side  # isort: skip It makes the helper known.
from nbos_helper.namespace import witness

NODES = 1000
CHANGES = 40
GRAPH = f'''
import random
class Node:
    def __init__(self, n):
        self.key, self.n, self.tags, self.named = n, n, [n], {{}}
        self.act = None
chance = random.Random(7)
nodes = []
for n in range({NODES}):
    node = Node(n)
    nodes.append(node)
    # Else pickling would go too deep.
    node.next = nodes[chance.randrange(n + 1)]
    node.pair = (node.next, [node])
    node.near = {{node, node.next}}
    node.named[chance.choice('abc')] = nodes[n // 2]
    node.tags.append(nodes[n // 3])
nodes[0].act = lambda: nodes[0].n
first = nodes[3].tags
'''
# What a cell may do; `a` and `b` are nodes.
CHANGES_OF = '''
a.n = a.n + 1 if type(a.n) is int else 1
a.n = 'text %d' % b.n if type(b.n) is int else 0.5
a.next = b
a.next, b.next = b.next, a.next
a.pair = b.pair
a.pair = (1, 'two')
a.pair = (a, b)
a.more = b
vars(a).pop('more', None)
a.tags[0] = b
a.tags.append(b)
a.tags.append([b])
a.tags, b.tags = b.tags, a.tags
a.tags = a.tags[:1]
a.named['a'] = b
a.named[b.n] = 5
a.named.clear()
a.near.add(b)
a.n, a.next = vars(a).pop('next'), vars(a).pop('n')
a.own = dict(vars(b))
a.tags[:] = []; a.tags.append(len(b.tags)); a.tags.append(len(b.named))
nodes.append(Node(5))
nodes[7], nodes[8] = nodes[8], nodes[7]
'''.strip().split('\n')


def shape_of(names):
    """The graph as text, with numbers in the place of objects that come again."""
    seen, kept, text, waiting = {}, [], [], [names['nodes'], names['first']]
    while waiting:
        value = waiting.pop()
        if isinstance(value, (int, float, str, type(None))):
            text.append(repr(value))
            continue
        text.append(f'{type(value).__name__}{seen.setdefault(id(value), len(seen))}')
        if len(seen) == len(kept):
            continue
        kept.append(value)
        if isinstance(value, (set, frozenset)):
            # Their order is another in each process.
            text.append(str(sorted(each.key for each in value)))
        elif isinstance(value, (list, tuple)):
            waiting += [len(value), *value]
        elif isinstance(value, dict):
            waiting += [len(value), *value, *value.values()]
        elif type(value).__name__ == 'Node':
            waiting += [*vars(value), *vars(value).values()]
    return ' '.join(text)


def is_patch(side, unit):
    return pickle.loads(bytes(side.tracker.read_blob(unit['skeleton'])))['v'] == 2


def run(folder, seed):
    witness.PIECE = 50
    chance = random.Random(seed)
    side, table, patched = Side(folder), {}, 0
    main = sys.modules['__main__']

    def cell(code):
        nonlocal patched
        result = side.cell(code, ['nodes', 'first', 'Node'], {})
        assert result['error'] == '', result['error']
        for unit_id in result['delta']['dropped']:
            del table[unit_id]
        for unit in result['delta']['units']:
            patched += is_patch(side, unit)
            table[unit['id']] = unit

    cell(GRAPH)
    # Drawn without replacement, so that every seed has about the same mix.
    for number, change in enumerate(chance.sample(CHANGES_OF * 2, CHANGES)):
        cell('nodes[0].n')
        at, other = chance.randrange(1, NODES), chance.randrange(1, NODES)
        before = patched
        cell(f'a, b = nodes[{at}], nodes[{other}]\n{change}\ndel a, b')
        expected = shape_of(side.names)
        standby = Side(folder)
        update = {'units': list(table.values()), 'dropped': [], 'reset': True}
        failed = standby.apply(update)['failed']
        assert not failed, failed
        assert shape_of(standby.names) == expected, f'{number}: {change} ({patched - before})'
        sys.modules['__main__'] = main
    return patched


if __name__ == '__main__':
    print(run(sys.argv[2], int(sys.argv[3])))
