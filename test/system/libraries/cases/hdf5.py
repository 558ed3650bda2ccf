# loaded: h5py
# part: libraries-3.14

# case: open HDF5 file
# classes: h5py.File h5py.Dataset h5py.Group
# pins: file:
import h5py
file = h5py.File('a.h5', 'w')
group = file.create_group('train')
rows = group.create_dataset('x', data=[1, 2, 3])
# %%
rows[0] = 7
# %%
print(file['train/x'][:])

# case: objects that a `with` block has closed
# libraries: h5py
import h5py
with h5py.File('a.h5', 'w') as store: group = store.create_group('g'); data = group.create_dataset('d', data=[1])
# %%
print(store, group, data, bool(store))
store.close()
# %%
print(bool(store), bool(data))
