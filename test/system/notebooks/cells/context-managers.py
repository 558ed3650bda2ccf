# %%
from contextlib import contextmanager, ExitStack
from contextvars import ContextVar
events = []
@contextmanager
def noted(name):
    events.append(f'+{name}')
    yield name
    events.append(f'-{name}')
with noted('a') as value:
    print(value)
events
# %%
stack = ExitStack()
stack.enter_context(noted('b'))
events
# %%
stack.close()
events
# %%
user = ContextVar('user', default='nobody')
user.set('ann')
# %%
user.get()
# %%
import tempfile
folder = tempfile.TemporaryDirectory()
open(folder.name + '/a', 'w').close()
# %%
import os
os.listdir(folder.name)
