# %%
import matplotlib as mpl
import matplotlib.pyplot as plt
import numpy as np
mpl.rcParams['lines.linewidth'] = 3
mpl.rcParams['axes.prop_cycle'] = mpl.cycler(color=['k', 'r'])
# %%
%config InlineBackend.close_figures = False
plt.figure(figsize=(2, 2))
plt.plot([1, 2])
# %%
plt.plot([2, 1])
# %%
plt.title('two lines')
plt.savefig('lines.png')
len(plt.gca().lines), plt.get_fignums()
# %%
plt.close()
image = plt.imread('lines.png')
image.shape
# %%
mpl.colormaps.register(mpl.colors.ListedColormap(['w', 'k'], 'ink'))
# %%
plt.figure(figsize=(1, 1))
plt.imshow(np.eye(3), cmap='ink')
