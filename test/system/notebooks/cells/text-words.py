# %%
from collections import Counter, defaultdict, deque, OrderedDict
text = 'the cat and the hat and the bat'
words = text.split()
counts = Counter(words)
counts.most_common(2)
# %%
by_length = defaultdict(list)
for word in words:
    by_length[len(word)].append(word)
by_length
# %%
by_length[9], dict(by_length)
# %%
unique = set(words)
order = list(unique)
# %%
list(unique) == order
# %%
last = deque(words, maxlen=3)
last.append('end')
last
# %%
import string, textwrap
print(textwrap.fill(text, 12))
string.Template('$a cat').substitute(a='one')
# %%
iterator = iter(words)
next(iterator)
# %%
next(iterator), len(list(iterator))
