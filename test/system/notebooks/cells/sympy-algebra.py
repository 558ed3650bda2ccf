# %%
from sympy import *
init_printing(use_unicode=True, use_latex='mathjax')
x, y = symbols('x y')
n = symbols('n', integer=True, positive=True)
# %%
expr = (x + y) ** 3
expand(expr)
# %%
diff(sin(x) * exp(x), x)
# %%
solutions = solve(x ** 2 - 3 * x + 2, x)
solutions
# %%
f = Function('f')
dsolve(f(x).diff(x) - f(x), f(x))
# %%
Sum(1 / n ** 2, (n, 1, oo)).doit()
# %%
g = lambdify(x, expr.subs(y, 1))
g(2), x == symbols('x'), expr.has(y)
# %%
Matrix([[1, x], [y, 1]]).det()
