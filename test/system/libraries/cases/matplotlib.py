# loaded: matplotlib.pyplot matplotlib.backends.backend_agg
import hashlib
import matplotlib as mpl, matplotlib.pyplot as plt, numpy as np
def pixels(figure):
    figure.canvas.draw()
    return hashlib.sha256(figure.canvas.buffer_rgba()).hexdigest()

# case: figure
# classes: matplotlib.figure.Figure matplotlib.axes.Axes matplotlib.lines.Line2D
# classes: matplotlib.legend.Legend
plt.rcParams['lines.linewidth'] = 4
figure, axes = plt.subplots(figsize=(2, 2))
line, = axes.plot([1, 3, 2], label='loss')
# %%
line.set_ydata([2, 1, 3])
plt.plot([3, 2, 1], label='accuracy')
legend = axes.legend()
# %%
plt.title('run')
print(pixels(figure), plt.gcf() is figure, len(legend.get_texts()))

# case: image with a color bar
# runs: nightly
# classes: matplotlib.image.AxesImage matplotlib.colorbar.Colorbar matplotlib.colors.Normalize
# classes: matplotlib.colors.ListedColormap matplotlib.collections.PathCollection
figure, axes = plt.subplots(figsize=(2, 2))
norm, colors = mpl.colors.Normalize(0, 9), mpl.colors.ListedColormap(['red', 'green', 'blue'])
image = axes.imshow(np.arange(9).reshape(3, 3), norm=norm, cmap=colors)
bar, dots = figure.colorbar(image), axes.scatter([0, 1], [1, 2])
# %%
image.set_data(np.eye(3) * 9)
dots.set_sizes([5, 90])
bar.set_label('value')
# %%
image.set_clim(0, 20)
print(pixels(figure), norm.vmax, bar.vmax)

# case: an animation is saved again
# classes: matplotlib.animation.FuncAnimation
import matplotlib.pyplot as plt
from matplotlib.animation import FuncAnimation
figure, drawn = plt.figure(figsize=(1, 1)), []
animation = FuncAnimation(figure, lambda at: drawn.append(at), frames=[3, 4, 5])
plt.close()
# %%
animation.save('a.gif', writer='pillow')
# %%
animation.save('a.gif', writer='pillow')
print(drawn)

# case: fonts and inline figure formats that one of your functions has set up
# libraries: matplotlib
import pathlib, shutil
from matplotlib import font_manager
from matplotlib_inline.backend_inline import set_matplotlib_formats
def set_style(*formats):
    shutil.copy(pathlib.Path(mpl.get_data_path(), 'fonts/ttf/cmtt10.ttf'), 'course.ttf')
    font_manager.fontManager.addfont('course.ttf')
    entry = font_manager.FontEntry(fname='course.ttf', name='Course')
    font_manager.fontManager.ttflist.insert(0, entry)
    set_matplotlib_formats(*formats)
def formats():
    return sorted(get_ipython().display_formatter.format(plt.figure().add_subplot().figure)[0])
set_style('pdf', 'svg')
# %%
print(formats(), pathlib.Path(font_manager.findfont('Course', fallback_to_default=False)).name)
plt.close('all')
set_style('jpeg')
# %%
print(formats(), [font.name for font in font_manager.fontManager.ttflist if 'course' in font.fname])
plt.close('all')
