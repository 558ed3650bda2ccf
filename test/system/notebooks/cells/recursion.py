# %%
import sys
from functools import cache, lru_cache
sys.setrecursionlimit(5000)
# %%
@lru_cache(maxsize=None)
def fibonacci(n):
    return n if n < 2 else fibonacci(n - 1) + fibonacci(n - 2)
fibonacci(300)
# %%
fibonacci.cache_info()
# %%
def depth(n):
    return 0 if n == 0 else 1 + depth(n - 1)
depth(3500)
# %%
tree = {'value': 1, 'children': []}
tree['children'].append({'value': 2, 'parent': tree})
tree
# %%
tree['children'][0]['parent'] is tree, sys.getrecursionlimit()
# %%
def hanoi(n, a='a', b='b', c='c'):
    return [] if n == 0 else hanoi(n - 1, a, c, b) + [a + c] + hanoi(n - 1, b, a, c)
' '.join(hanoi(3))
