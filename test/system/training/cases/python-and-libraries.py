# %%
from __future__ import annotations
# %%
class Node:
    def child(self) -> Node:
        return self
assert Node.child.__annotations__ == {'return': 'Node'}
# %%
from pygments.lexers import SqlLexer
reader = SqlLexer()
# %%
assert len(list(reader.get_tokens('select 1'))) == 4
# %%
import os
real = os.getcwd
def patch(module):
    module.getcwd = lambda: '/nowhere'
patch(os)
# %%
assert os.getcwd() == '/nowhere'
os.getcwd = real
# %%
assert os.getcwd() != '/nowhere'
# %%
import sympy
from sympy import printing as part
part.printer.Printer.set_global_settings(order='rev-lex')
part = sympy.core
# %%
assert sympy.sstr(sympy.Symbol('x') + 1) == '1 + x'
# %%
import io, sqlite3
from tqdm import tqdm
bar = tqdm(range(3), file=io.StringIO())
squares = {'ended': (at * at for at in bar)}
total = sum(squares['ended'])
cursor = sqlite3.connect(':memory:', isolation_level=None).cursor()
cursor.execute('create table t (a)').execute('insert into t values (7)')
rows = cursor.execute('select a from t').fetchall()
# %%
assert (bar.n, list(squares['ended']), cursor.fetchall()) == (3, [], [])
assert (cursor.description[0][0], cursor.lastrowid) == ('a', 1)
assert cursor.execute('select a from t').fetchall() == rows
# %%
import random
random.seed(1)
class Careless:
    def __init__(self):
        self.kept, self.dropped, self.emptied = 1, [2], {'a': 3}
    def __getstate__(self):
        random.random()
        del self.dropped
        self.emptied = {}
        return self.__dict__
careless = Careless()
# %%
assert vars(careless) == {'kept': 1, 'dropped': [2], 'emptied': {'a': 3}}
print(random.random())
