# %%
%matplotlib inline
import matplotlib.pyplot as plt
import numpy as np
plt.rcParams['figure.figsize'] = (3, 2)
plt.style.use('ggplot')
# %%
t = np.linspace(0, 6, 50)
plt.plot(t, np.sin(t), label='sine')
plt.legend();
# %%
figure, axes = plt.subplots(1, 2)
axes[0].hist(np.random.default_rng(0).normal(size=200))
# %%
axes[1].scatter(t, t ** 2)
figure
# %%
%config InlineBackend.figure_format = 'svg'
plt.close('all')
# %%
figure.suptitle('both')
print(len(axes[0].patches), figure.get_size_inches())
# %%
%config InlineBackend.figure_format = 'png'
plt.bar(['a', 'b'], [1, 2])
plt.show()
