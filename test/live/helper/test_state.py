"""The helper as a Python package, without a kernel: what arrives is what was there.

`pytest test/live/helper` with pytest, hypothesis and IPython. A failure prints the shortest cells
that show it.
"""

import gc
import importlib
import json
import os
import platform
import sys
import tempfile
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings, strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine, initialize, invariant, precondition, rule, run_state_machine_as_test,
)

sys.path.insert(0, os.path.dirname(__file__))
from state_side import Side  # noqa: E402

STORED = sorted((Path(__file__).parent / 'stored-states').glob('*.json'))
NAMES = 'abcdef'
# More than a set's smallest table, and whatever else decides about the order.
KEYS = [*range(0, 64, 7), *(f'w{n}' for n in range(12)), None, (1, 'x'), -1, 2.5, frozenset('ab')]

SETUP = '''
import collections

class Node:
    made = []
    def __init__(self, x):
        self.x = x
    def keep(self):
        Node.made.append(self.x)

class Slotted:
    __slots__ = 'x', 'y'
    def __init__(self, x):
        self.x = x

def holder(v):
    def get():
        return v
    return get

def shape_of(roots):
    """Values, order and sharing as text: an object met before is told by its number."""
    met, kept = {}, []
    def look(v):
        if isinstance(v, (int, float, str, type(None))):
            return repr(v)
        if id(v) in met:
            return '#%d' % met[id(v)]
        if isinstance(v, (tuple, frozenset)):
            # Nobody can tell two of them apart, unless they hold what can change.
            before, text = len(met), type(v).__name__ + '[' + ' '.join(map(look, v)) + ']'
            if len(met) > before:
                met[id(v)] = len(met)
            return text
        met[id(v)] = len(met)
        kept.append(v)
        if isinstance(v, (list, set, collections.deque)):
            return type(v).__name__ + '[' + ' '.join(map(look, v)) + ']'
        if isinstance(v, dict):
            return 'dict[' + ' '.join(look(k) + ':' + look(x) for k, x in v.items()) + ']'
        if isinstance(v, Node):
            return 'Node ' + look(v.__dict__)
        if isinstance(v, Slotted):
            return 'Slotted ' + look([getattr(v, 'x', None), getattr(v, 'y', None)])
        return 'holder ' + look(v.__closure__[0].cell_contents)
    return ' '.join(map(look, roots))
'''
# Each is a cell; x, y and z are variables, k is a key.
FORMS = [
    '{x} = [{y}, {z}]', '{x} = {{{k!r}: {y}}}', '{x} = ({y}, [{z}])', '{x} = {y}', '{x} = {k!r}',
    '{x} = Node({y})', '{x} = Slotted({y})', '{x} = holder({y})', '{x} = collections.deque([{y}])',
    '{x} = set()', '{x} = frozenset({y})', '{x} = set({y})', '{x}.append({y})', '{x}[{k!r}] = {y}',
    '{x}.x = {y}', '{x}.y = {y}', '{x}.keep()', '{x}.add({k!r})', '{x}.discard({k!r})',
    '{x}.update({y})', '{x}.pop()', '{x}.pop({k!r})', '{x}.clear()', '{x}.extend({y})',
    'del {x}', 'for {x} in {y}: pass', '{x}.rotate()', '{x}.sort(key=str)',
]


class Notebook(RuleBasedStateMachine):
    """Cells on an executor; a standby takes the delta of each, and another comes late."""

    def __init__(self):
        super().__init__()
        self.folder = tempfile.TemporaryDirectory()
        self.executor, self.standby = Side(self.folder.name), Side(self.folder.name)
        # Unit id → unit, as the kernel's log has it.
        self.table = {}

    @initialize()
    def define(self):
        self.run(SETUP, None)

    @rule(form=st.sampled_from(FORMS), x=st.sampled_from(NAMES), y=st.sampled_from(NAMES),
          z=st.sampled_from(NAMES), k=st.sampled_from(KEYS), looks_at_all=st.booleans())
    def cell(self, form, looks_at_all, **parts):
        code = 'try:\n    %s\nexcept Exception: pass' % form.format(**parts)
        reached = {parts['x'], parts['y'], parts['z'], 'Node', 'Slotted', 'holder'}
        self.run(code, None if looks_at_all else reached)

    @rule(keys=st.lists(st.sampled_from(KEYS), max_size=40), x=st.sampled_from(NAMES))
    def fill(self, keys, x):
        """A set that grew, shrank and grew again has an order that only its table tells."""
        self.run(f'{x} = set({keys!r})\nfor k in {keys[::2]!r}: {x}.discard(k)\n'
                 f'{x}.update({keys[::3]!r})', {x})

    def run(self, code, reached):
        answer = self.executor.cell(code, reached, {})
        assert answer['error'] == ''
        delta = answer['delta']
        for unit in delta['units']:
            assert unit['id'] not in self.table or unit['version'] > self.table[unit['id']][
                'version']
            self.table[unit['id']] = unit
        for unit_id in delta['dropped']:
            del self.table[unit_id]
        self.take(self.standby, delta['units'], delta['dropped'], reset=False)

    def take(self, side, units, dropped, reset):
        update = {'reset': reset, 'units': units, 'dropped': dropped, 'count': 0}
        assert side.apply(update)['failed'] == []

    @precondition(lambda self: self.table)
    @rule()
    def move(self):
        self.executor, self.standby = self.standby, self.executor

    @invariant()
    def standby_has_the_same(self):
        if self.table:
            assert self.shape(self.standby) == self.shape(self.executor)

    def shape(self, side):
        names = [name for name in NAMES if name in side.names]
        roots = ', '.join([*names, 'Node.made'])
        answer = side.value(f'shape_of([{roots}])')
        assert answer['error'] == ''
        return ' '.join(names) + ': ' + answer['value']

    def teardown(self):
        late = Side(self.folder.name)
        if self.table:
            self.take(late, list(self.table.values()), [], reset=True)
            assert self.shape(late) == self.shape(self.executor)
        self.folder.cleanup()


def test_variables_arrive_as_they_were():
    """Values, their order, and which of them are the same object, after each of many cells."""
    run_state_machine_as_test(Notebook, settings=settings(
        max_examples=int(os.environ.get('NBOS_EXAMPLES', 60)), stateful_step_count=30,
        database=None, deadline=None, suppress_health_check=list(HealthCheck)))


@pytest.mark.parametrize('path', STORED, ids=lambda path: path.stem)
def test_state_of_an_earlier_helper_is_read(path, tmp_path):
    stored = json.loads(path.read_text())
    if not platform.python_version().startswith(stored['python']):
        pytest.skip(f'functions were compiled by Python {stored["python"]}')
    for name in stored['needs']:
        pytest.importorskip(name)
        importlib.import_module(name)
    side = Side(tmp_path)
    update = {'reset': True, 'units': stored['units'], 'dropped': [], 'count': 0}
    assert side.apply(update)['failed'] == []
    assert side.run('\n'.join(stored['check'])) == ''


def test_a_value_that_cannot_be_loaded_says_so_and_stays_in_the_log(tmp_path, monkeypatch):
    executor, standby = Side(tmp_path), Side(tmp_path)
    define = """
import os
class Picky:
    def __init__(self):
        self.x = 1
    def __setstate__(self, state):
        assert 'REFUSE' not in os.environ, 'not on this host'
        vars(self).update(state)
picky = Picky()
"""
    units = executor.cell(define, None, {})['delta']['units']
    update = {'reset': False, 'units': units, 'dropped': [], 'count': 0}
    monkeypatch.setenv('REFUSE', '')
    assert [each['names'] for each in standby.apply(update)['failed']] == [['picky']]
    assert 'picky did not come along' in standby.run('picky.x')
    delta = standby.cell('y = picky is None', None, {})['delta']
    assert [unit['names'] for unit in delta['units']] == [['y']] and delta['dropped'] == []
    monkeypatch.delenv('REFUSE')
    assert standby.apply(update)['failed'] == []
    assert standby.run('assert picky.x == 1') == ''
    # A unit that ended processes is not even sent.
    lost = [{**units[0], 'id': 'u1', 'version': 9, 'names': ['bomb'],
             'message': 'it ended a process'}]
    standby.apply({'reset': False, 'units': [], 'dropped': [], 'count': 0, 'lost': lost})
    assert 'it ended a process' in standby.run('bomb + 1')
    delta = standby.cell('bomb = 5', {'bomb'}, {})['delta']
    assert [unit['names'] for unit in delta['units']] == [['bomb']] and delta['dropped'] == ['u1']


def test_what_was_made_again_after_a_move_takes_the_place_of_the_old(tmp_path):
    first, second = Side(tmp_path), Side(tmp_path)
    make = 'numbers = (n for n in range(9)); next(numbers)'
    for here, there in ((first, second), (second, first)):
        delta = here.cell(make, {'numbers'}, {})['delta']
        assert [unit['names'] for unit in delta['units']] == [['numbers']]
        there.apply({'reset': False, 'units': delta['units'], 'dropped': [], 'count': 0})
        error = there.run('next(numbers)')
        assert '`numbers` (generator' in error and 'did not come along' in error
        assert here.cell('1', {'numbers'}, {})['delta']['units'] == []


# Like the optimizers of a Lightning trainer, `part` is in the pickle but in no loaded copy.
REBUILDS_ITS_PART = """
class Owner:
    def __init__(self):
        self.part, self.steps = type('Part', (), {})(), 0
    def __setstate__(self, state):
        self.part, self.steps = None, state['steps']
owner = Owner()
"""


def run_and_apply(executor: Side, standby: Side, code: str, reached: set) -> list:
    """Collects garbage before the standby loads the cell's changes. Returns the failed units."""
    result = executor.cell(code, reached, {})
    assert result['error'] == ''
    gc.collect()
    return standby.apply({**result['delta'], 'reset': False})['failed']


def test_a_standby_keeps_a_class_that_only_a_pickle_refers_to(tmp_path):
    executor, standby = Side(tmp_path), Side(tmp_path)
    assert run_and_apply(executor, standby, REBUILDS_ITS_PART, set()) == []
    assert run_and_apply(executor, standby, 'owner.steps += 1', {'owner'}) == []
    assert standby.run('assert owner.steps == 1') == ''


@pytest.mark.parametrize('cell', ['pass', 'import gc; gc.collect()'])
def test_such_a_class_is_not_missed_after_the_standby_ran_a_cell(tmp_path, cell):
    first, second = Side(tmp_path), Side(tmp_path)
    assert run_and_apply(first, second, REBUILDS_ITS_PART, set()) == []
    assert run_and_apply(second, first, cell, set()) == []
    assert run_and_apply(first, second, 'owner.steps += 1', {'owner'}) == []
    assert second.run('assert owner.steps == 1') == ''


def test_a_missing_class_is_reported_in_words(tmp_path):
    units = Side(tmp_path).cell(REBUILDS_ITS_PART, None, {})['delta']['units']
    update = {'reset': False, 'dropped': [], 'units': [each for each in units if each['names']]}
    [failure] = Side(tmp_path).apply(update)['failed']
    assert failure['message'].endswith('a class that this value needs has not been loaded')


def test_a_value_pickled_as_its_own_name_does_not_load_as_its_placeholder(tmp_path):
    here, there = Side(tmp_path), Side(tmp_path)
    code = 'class Only:\n    def __reduce__(self): return "ONLY"\nONLY = Only()'
    units = here.cell(code, None, {})['delta']['units']
    update = {'reset': False, 'units': units, 'dropped': [], 'count': 0}
    for _ in range(2):
        assert [each['names'] for each in there.apply(update)['failed']] == [['ONLY']]


def test_objectified_elements_keep_their_class_and_place(tmp_path):
    pytest.importorskip('lxml')
    here, there = Side(tmp_path), Side(tmp_path)
    code = ('from lxml import objectify\n'
            'root = objectify.fromstring("<a><c/><b>1</b><b>2</b></a>")\nb = root.b[1]')
    units = here.cell(code, None, {})['delta']['units']
    assert there.apply({'reset': False, 'units': units, 'dropped': [], 'count': 0})['failed'] == []
    assert there.run('assert b + 1 == 3 and b.getparent() is root') == ''


def test_a_tree_of_lxml_keeps_its_elements(tmp_path):
    pytest.importorskip('lxml')
    here, there = Side(tmp_path), Side(tmp_path)
    code = ('from lxml import etree\ntree = etree.ElementTree(etree.XML("<a><b/></a>"))\n'
            'b = tree.find("b")')
    units = here.cell(code, None, {})['delta']['units']
    assert there.apply({'reset': False, 'units': units, 'dropped': [], 'count': 0})['failed'] == []
    assert there.run("assert tree.find('b') is b and tree.getroot().tag == 'a'") == ''
