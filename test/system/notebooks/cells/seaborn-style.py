# %%
import matplotlib.pyplot as plt
import numpy as np
import pandas as pd
import seaborn as sns
sns.set_theme(style='whitegrid', palette='Set2', rc={'figure.figsize': (3, 2)})
# %%
rng = np.random.default_rng(2)
points = pd.DataFrame({'x': rng.normal(size=40), 'kind': rng.choice(['a', 'b'], 40)})
sns.histplot(points, x='x', hue='kind');
# %%
sns.color_palette()[0]
# %%
sns.set_context('talk')
axes = sns.boxplot(points, x='kind', y='x')
# %%
axes.set_title('again')
axes.figure
# %%
grid = sns.FacetGrid(points, col='kind', height=2)
grid.map(plt.hist, 'x');
# %%
plt.rcParams['font.size'], sns.axes_style()['axes.grid']
