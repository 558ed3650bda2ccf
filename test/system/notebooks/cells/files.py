# %%
from pathlib import Path
notes = open('notes.txt', 'w+')
notes.write('first\n')
# %%
notes.write('second\n')
notes.flush()
Path('notes.txt').read_text()
# %%
notes.close()
lines = open('notes.txt')
next(lines)
# %%
next(lines)
# %%
with open('notes.txt', 'a') as more:
    more.write('third\n')
more.closed, more.name
# %%
import io
buffer = io.StringIO('a\nb\nc\n')
buffer.readline()
# %%
buffer.readline(), buffer.tell()
# %%
import os
Path('sub').mkdir()
os.chdir('sub')
# %%
Path.cwd().name, Path('../notes.txt').exists()
