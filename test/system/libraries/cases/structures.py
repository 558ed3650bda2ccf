# loaded: networkx sympy requests rich.table rich.console

# case: graphs and their views
# classes: networkx.Graph networkx.DiGraph networkx.MultiGraph
import networkx as nx
graph, directed, multi = nx.path_graph(4), nx.DiGraph([(0, 1)]), nx.MultiGraph([(0, 1)])
degrees = graph.degree
# %%
graph.add_edge(0, 3, weight=2), directed.add_edge(1, 2), multi.add_edge(0, 1);
# %%
graph[3][0]['weight'] += 1
print(graph.edges(data=True), dict(degrees), list(directed.predecessors(2)), multi.edges)

# case: symbolic expressions
# classes: sympy.Symbol sympy.Expr sympy.Matrix sympy.Poly
import sympy
x, f = sympy.Symbol('x', positive=True), sympy.Function('f')
expression, matrix, poly = sympy.sqrt(x ** 2) + f(x), sympy.eye(2), sympy.Poly(x ** 2 - 1)
square = sympy.lambdify(x, x ** 2, 'math')
# %%
matrix[0, 1] = expression
# %%
print(matrix.diff(x), poly.all_coeffs(), square(3), expression - f(x) == x)

# case: HTTP session
# classes: requests.Session requests.Request requests.cookies.RequestsCookieJar
import requests
session, request = requests.Session(), requests.Request('GET', 'http://data.invalid/rows')
cookies = session.cookies
# %%
session.headers['Accept'] = 'text/csv'
cookies.set('page', '2')
# %%
print(session.prepare_request(request).headers)

# case: formatted table
# runs: nightly
# classes: rich.table.Table rich.text.Text
import rich.console, rich.table, rich.text
table, text = rich.table.Table('step', 'loss'), rich.text.Text('0.5')
# %%
table.add_row('1', text)
# %%
text.append('0')
rich.console.Console(width=30, force_jupyter=False).print(table)

# case: console
# runs: nightly
# classes: rich.console.Console
import io, rich.console
console = rich.console.Console(file=io.StringIO(), width=30, force_jupyter=False)
# %%
console.print('first')
# %%
console.print('second')
print(console.file.getvalue())

# case: versions and requirements
# classes: packaging.version.Version packaging.specifiers.SpecifierSet
from packaging import specifiers, version
current, wanted = version.parse('2.1rc1'), specifiers.SpecifierSet('>=2')
# %%
wanted &= '<3'
wanted.prereleases = True
# %%
print(current in wanted, current > version.parse('2.0'), current.pre, wanted)
