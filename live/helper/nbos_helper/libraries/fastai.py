"""fastai: transforms, and what a cancelled training, such as `lr_find`, leaves behind."""

from typing import Any

from ..support import COMPARED, TRANSIENT, reduces
from ..wire import make_bare, set_plain

LOADER = 'fastai.data.load.DataLoader'
TRANSIENT['fastai.callback.progress.ProgressCallback'] = ('mbar', 'pbar')
TRANSIENT[LOADER] = ('it',)
# A loaded transform registers its methods again, and plum sorts them at their first call.
COMPARED.update(dict.fromkeys(('plum.function.Function', 'plum._function.Function'), ('_f',)))


@reduces(LOADER)
def reduce_loader(pickler: Any, loader: object) -> tuple:
    """Each epoch makes the iterator `it` anew, but only a complete epoch deletes it."""
    attributes = {key: value for key, value in vars(loader).items() if key != 'it'}
    return make_bare, (type(loader),), attributes, None, None, set_plain
