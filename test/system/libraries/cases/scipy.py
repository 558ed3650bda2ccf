# loaded: scipy.sparse scipy.stats scipy.interpolate scipy.spatial scipy.optimize scipy.signal
# runs: nightly
import numpy as np
from scipy import interpolate, optimize, signal, sparse, spatial, stats

# case: sparse matrices
# classes: scipy.sparse.csr_matrix scipy.sparse.csc_array scipy.sparse.coo_array
# classes: scipy.sparse.lil_matrix scipy.sparse.dok_array
rows, columns = sparse.csr_matrix(np.eye(3)), sparse.csc_array(np.eye(3))
points, lists, keys = sparse.coo_array(np.eye(3)), sparse.lil_matrix((3, 3)), sparse.dok_array((3, 3))
# %%
rows.data *= 2
columns[1, 1], points.data[0], lists[0, 2], keys[2, 1] = 3, 4, 5, 6
# %%
print((rows @ columns + points + lists + keys).toarray())

# case: distributions and samplers
# classes: scipy.stats.gaussian_kde scipy.stats.qmc.Sobol scipy.stats.qmc.LatinHypercube
np.random.seed(0)
normal, density = stats.norm(1, 2), stats.gaussian_kde([1.0, 2, 4, 8])
sobol, cube = stats.qmc.Sobol(2, rng=1), stats.qmc.LatinHypercube(2, rng=1)
# %%
density.set_bandwidth(0.3)
print(normal.rvs(2), sobol.random(2), cube.random(2))
# %%
print(normal.rvs(2), np.random.rand(), density(3), sobol.random(2), cube.random(2))

# case: interpolation, geometry and optimization
# classes: scipy.interpolate.CubicSpline scipy.interpolate.RBFInterpolator scipy.spatial.KDTree
# classes: scipy.spatial.transform.Rotation scipy.optimize.OptimizeResult scipy.signal.StateSpace
points = np.random.default_rng(0).random((8, 2))
spline = interpolate.CubicSpline([0, 1, 2, 3], [0, 1, 0, 2])
surface, tree = interpolate.RBFInterpolator(points, points.sum(1)), spatial.KDTree(points)
turn = spatial.transform.Rotation.from_euler('z', 30, degrees=True)
best = optimize.minimize(optimize.rosen, [0, 0], options={'maxiter': 3})
system = signal.StateSpace([[-1.0]], [[1.0]], [[1.0]], [[0.0]])
# %%
spline.c *= 2
turn, system.A = turn * turn, [[-2.0]]
best = optimize.minimize(optimize.rosen, best.x, options={'maxiter': 3})
# %%
print(spline(1.5), surface([[0.5, 0.5]]), tree.query([0, 0]), turn.apply([1, 0, 0]), best.x)
print(system.step(N=3))
