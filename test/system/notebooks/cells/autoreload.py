# %%
%load_ext autoreload
%autoreload 2
from pathlib import Path
Path('prices.py').write_text('RATE = 2\ndef price(n):\n    return n * RATE\n')
# %%
import prices
from prices import price
price(5)
# %%
import os
Path('prices.py').write_text('RATE = 3\ndef price(n):\n    return n * RATE + 1\n')
os.utime('prices.py', (2e9, 2e9))
# %%
price(5), prices.RATE
# %%
prices.RATE = 10
price(5)
# %%
price(5)
# %%
price.__module__, price is prices.price
