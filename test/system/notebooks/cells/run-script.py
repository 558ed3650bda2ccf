# %%
%%writefile tool.py
import sys
words = sys.argv[1:]
def shout(word):
    return word.upper() + '!' * len(words)
print(__name__, words)
# %%
%run tool.py a b
# %%
shout('hey')
# %%
words.append('c')
shout('hey')
# %%
%run -i tool.py
# %%
%%writefile -a tool.py
print(found)
# %%
found = 'from the notebook'
%run -i tool.py x
# %%
shout.__module__, shout('hey')
