# %%
import warnings
def old():
    warnings.warn('old() goes away', DeprecationWarning, stacklevel=2)
    return 1
old()
# %%
old()
# %%
warnings.simplefilter('ignore')
old()
# %%
old()
# %%
warnings.simplefilter('error')
old()
# %%
warnings.resetwarnings()
warnings.warn('once more')
# %%
def brief(message, category, filename, lineno, line=None):
    return f'{category.__name__}: {message}\n'
warnings.formatwarning = brief
# %%
warnings.warn('short')
