# %%
import ipywidgets as widgets
from IPython.display import display
slider = widgets.IntSlider(value=3, max=9, description='n')
slider
# %%
slider.value = 5
slider.value
# %%
seen = []
slider.observe(lambda change: seen.append(change['new']), 'value')
slider.value = 7
seen
# %%
box = widgets.VBox([slider, widgets.Label('hello')])
display(box)
# %%
len(box.children), box.children[0] is slider
# %%
out = widgets.Output()
with out:
    print('inside')
out.outputs
# %%
widgets.interact(lambda n: n * 2, n=4);
