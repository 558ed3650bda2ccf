# %%
def numbers():
    n = 0
    while True:
        n += 1
        yield n
stream = numbers()
next(stream), next(stream)
# %%
next(stream)
# %%
import itertools
pairs = itertools.pairwise(range(5))
next(pairs)
# %%
list(pairs)
# %%
counter = itertools.count(10, 5)
letters = itertools.cycle('abc')
[next(letters) for _ in range(4)], next(counter)
# %%
next(letters), next(counter)
# %%
squares = (n * n for n in range(4))
next(squares)
# %%
sum(squares)
