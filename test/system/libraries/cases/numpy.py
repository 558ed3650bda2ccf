# loaded: numpy.random numpy.ma numpy.polynomial
import numpy as np

# case: arrays and views
# classes: numpy.ndarray numpy.ma.MaskedArray numpy.recarray numpy.dtype numpy.float32
base = np.arange(40000.0).reshape(200, 200)
column = base[:, 3]
masked = np.ma.masked_greater(np.arange(5), 3)
kind = np.dtype([('id', 'i4'), ('score', 'f4')])
records = np.zeros(2, kind).view(np.recarray)
scalar = np.float32(0.1)
# %%
column += 1
masked[0] = np.ma.masked
records.score[1] = scalar
# %%
base *= 2
print(column.sum(), masked, masked.mean(), records, repr(scalar * 3), records.dtype == kind)

# case: random generators
# classes: numpy.random.Generator numpy.random.RandomState numpy.random.SeedSequence
# classes: numpy.random.PCG64
np.random.seed(1)
seeds = np.random.SeedSequence(2)
bits = np.random.PCG64(seeds)
generator, legacy = np.random.Generator(bits), np.random.RandomState(3)
# %%
print(generator.normal(), legacy.normal(), np.random.normal(), seeds.spawn(1)[0].spawn_key)
# %%
print(bits.random_raw(), generator.normal(), legacy.normal(), np.random.normal())
print(seeds.spawn(1)[0].spawn_key)

# case: polynomials and vectorized functions
# runs: nightly
# classes: numpy.polynomial.Polynomial numpy.poly1d numpy.vectorize numpy.matrix
fitted = np.polynomial.Polynomial.fit([0, 1, 2, 3], [1, 2, 5, 10], 2)
old, matrix = np.poly1d([1, 2]), np.matrix([[1, 2], [3, 4]])
clip = np.vectorize(lambda value: min(value, 2))
# %%
fitted.coef[0] += 1
old[2] = 5
matrix *= matrix
np.set_printoptions(precision=2)
# %%
print(fitted(np.array([0.123])), old(2), matrix * matrix, clip([1, 5]))

# case: memory map
# runs: nightly
# classes: numpy.memmap
mapped = np.memmap('data.bin', 'f4', 'w+', shape=(4,))
# %%
mapped[1] = 3
mapped.flush()
# %%
mapped[2] = 4
mapped.flush()
print(mapped, np.fromfile('data.bin', 'f4'))
