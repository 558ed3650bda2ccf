# %%
def inverse(n):
    return 1 / n
inverse(0)
# %%
inverse(4)
# %%
try:
    inverse('a')
except TypeError as error:
    kept = error
kept
# %%
raise kept
# %%
class ShopError(Exception):
    def __init__(self, code):
        super().__init__(f'code {code}')
        self.code = code
raise ShopError(7)
# %%
try:
    raise ShopError(8) from kept
except ShopError as error:
    last = error
last.code, last.__cause__
# %%
%xmode Minimal
# %%
inverse(0)
# %%
this is no python
# %%
undefined_name
# %%
import sys
sys.last_value
