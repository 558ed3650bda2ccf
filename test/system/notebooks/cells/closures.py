# %%
def counter():
    n = 0
    def up(by=1):
        nonlocal n
        n += by
        return n
    return up, lambda: n
up, now = counter()
up()
# %%
up(5), now()
# %%
steps = [lambda x, n=n: x * n for n in range(3)]
[step(10) for step in steps]
# %%
def logged(function):
    calls = []
    def inner(*args):
        calls.append(args)
        return function(*args)
    inner.calls = calls
    return inner
@logged
def add(a, b):
    return a + b
add(1, 2)
# %%
add(3, 4), add.calls
# %%
factor = 3
scale = lambda x: x * factor
factor = 5
scale(2)
# %%
factor = 7
scale(2), now()
