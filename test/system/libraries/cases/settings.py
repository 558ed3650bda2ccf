# case: repeated calls of the standard library
# libraries: calendar csv gc locale logging mimetypes
import calendar, csv, gc, locale, logging, mimetypes, os, sys, time, warnings
calendar.setfirstweekday(6)
csv.register_dialect('pipes', delimiter='|')
csv.unregister_dialect('unix')
gc.disable()
gc.set_threshold(900)
locale.setlocale(locale.LC_NUMERIC, 'C.UTF-8')
logging.addLevelName(5, 'FINE')
logging.captureWarnings(True)
mimetypes.add_type('text/x-mine', '.mine')
sys.setswitchinterval(0.02)
os.environ['TZ'] = 'EST5'
time.tzset()
# %%
print(calendar.firstweekday(), sorted(csv.list_dialects()), gc.isenabled(), gc.get_threshold()[0])
print(locale.getlocale(locale.LC_NUMERIC), logging.getLevelName(5), mimetypes.guess_type('a.mine'))
print(sys.getswitchinterval(), time.localtime(0).tm_hour, logging._warnings_showwarning is None)
gc.enable()
# %%
print(gc.isenabled())

# case: repeated calls of libraries for tables
# libraries: numpy pandas polars sympy tqdm
# loaded: numpy pandas polars sympy tqdm.auto matplotlib.units
import numpy as np, pandas as pd, polars as pl, sympy
from matplotlib import units
from tqdm.auto import tqdm
tqdm.pandas(disable=True)
np.setbufsize(16384)
pd.plotting.register_matplotlib_converters()
pl.Config.set_tbl_rows(2)
sympy.init_printing(use_unicode=False, order='rev-lex')
# %%
print(pd.Series([1]).progress_apply(abs).sum(), np.getbufsize(), pd.Period in units.registry)
print(pl.Series(range(9)), sympy.pretty(sympy.sqrt(sympy.Symbol('x')) + 1))
sympy.printing.printer.Printer.set_global_settings(order='lex')
# %%
print(sympy.sstr(sympy.Symbol('x') + 1))

# case: repeated calls of libraries for models
# libraries: torch datasets transformers
# loaded: torch datasets transformers
import datasets, torch, transformers
torch.set_flush_denormal(True)
torch.hub.set_dir('hub')
datasets.disable_caching()
datasets.enable_progress_bars()
transformers.logging.enable_progress_bar()
# %%
print(torch.tensor([1e-323], dtype=torch.float64), torch.hub.get_dir())
print(datasets.is_caching_enabled(), transformers.logging.is_progress_bar_enabled())
# %%
print(datasets.is_progress_bar_enabled())

# case: repeated calls of Keras
# libraries: keras
# part: libraries-3.14
# env: KERAS_BACKEND=jax
# loaded: keras
import keras
keras.config.set_floatx('float16')
keras.config.set_epsilon(0.01)
keras.config.set_image_data_format('channels_first')
# %%
print(keras.config.floatx(), keras.config.epsilon())
# %%
print(keras.config.image_data_format())

# case: repeated calls for the notebook's display and event loop
# libraries: matplotlib nest_asyncio2
import asyncio, nest_asyncio2
from matplotlib_inline.backend_inline import set_matplotlib_formats
from matplotlib.figure import Figure
set_matplotlib_formats('svg')
nest_asyncio2.apply()
# %%
print(sorted(get_ipython().display_formatter.format(Figure())[0]))
print(Figure in get_ipython().display_formatter.formatters['image/svg+xml'])
# %%
print(hasattr(asyncio, '_nest_patched'))

# case: repeated calls of further libraries
# libraries: nltk plotly seaborn xarray
# runs: nightly
# loaded: altair cv2 nltk plotly.offline seaborn xarray
import altair as alt, cv2, matplotlib, nltk, plotly, seaborn as sns, xarray as xr
alt.renderers.enable('json')
alt.theme.enable('dark')
alt.data_transformers.disable_max_rows()
cv2.setNumThreads(3)
cv2.setUseOptimized(False)
nltk.data.path.append('corpora')
plotly.offline.init_notebook_mode(connected=True)
sns.set_theme(palette='pastel')
xr.set_options(display_width=50);
# %%
print(alt.renderers.active, alt.theme.active, alt.data_transformers.options, nltk.data.path[-1])
print(cv2.getNumThreads(), cv2.useOptimized(), plotly.io.renderers.default)
# %%
print(matplotlib.colors.to_rgb('b'), xr.get_options()['display_width'])

# case: weights that were trained further after `set_peft_model_state_dict`
# libraries: peft
# loaded: torch peft
import peft, torch
torch.manual_seed(0)
layers = torch.nn.Sequential(torch.nn.Linear(4, 4))
model = peft.get_peft_model(layers, peft.LoraConfig(target_modules=['0']))
checkpoint = {name: each.clone() for name, each in peft.get_peft_model_state_dict(model).items()}
peft.set_peft_model_state_dict(model, checkpoint);
# %%
optimizer = torch.optim.SGD([each for each in model.parameters() if each.requires_grad], lr=0.05)
(model(torch.ones(4)) - 9).square().sum().backward()
optimizer.step()
# %%
print(model(torch.ones(4)).tolist())

# case: node attributes changed after `set_node_attributes`
# libraries: networkx
# loaded: networkx
import networkx as nx
graph = nx.path_graph(3)
nx.set_node_attributes(graph, False, 'infected')
# %%
graph.nodes[1]['infected'] = True
# %%
print(nx.get_node_attributes(graph, 'infected'))

# case: CSV log of Stable-Baselines3
# libraries: stable_baselines3
# runs: nightly
# loaded: stable_baselines3
from stable_baselines3.common.logger import configure
log = configure('logs', ['csv'])
# %%
log.record('reward', 1)
log.dump()
# %%
log.record('reward', 2)
log.dump()
print(open('logs/progress.csv').read())

# case: Loguru handler that writes to a log file
# libraries: loguru
# runs: nightly
from loguru import logger
logger.remove()
logger.add('train.log', mode='w', format='{extra[run]} {message}', level='INFO', rotation='1 MB')
logger.configure(extra={'run': 'first'})
bound = logger.bind(run='bound')
logger.info('one')
# %%
logger.debug('hidden')
bound.info('two')
# %%
logger.info('three')
print(open('train.log').read())
