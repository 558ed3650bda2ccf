"""filelock: a released lock is made anew, because it works only in the process that created it."""

import functools
import inspect
import sys
from typing import Any

from ..naming import full_name
from ..support import COMPARED, reduces

# In filelock 3, and from filelock 4 on.
BASES = ('filelock._api.BaseFileLock', 'filelock._core._lock.BaseFileLock')
# Subclasses of other libraries that add no state.
SUBCLASSES = ('datasets.utils._filelock.FileLock',)
COMPARED.update(dict.fromkeys(BASES, ('lock_file', 'timeout')))


@reduces(*BASES)
def reduce_lock(pickler: Any, lock: Any) -> tuple:
    filelock, cls = sys.modules['filelock'], type(lock)
    if lock.is_locked:
        return pickler.placeholder('file lock', 'it is held')
    if cls not in (filelock.FileLock, filelock.SoftFileLock) and full_name(cls) not in SUBCLASSES:
        return pickler.placeholder('file lock', 'its class may have state that cannot be saved')
    # Versions differ in their options, and show each as a property.
    names = list(inspect.signature(filelock.BaseFileLock.__init__).parameters)[2:]
    options = {name: lock.is_thread_local() if name == 'thread_local' else getattr(lock, name)
               for name in names}
    if not getattr(lock, 'has_explicit_mode', True):
        del options['mode']
    return functools.partial(cls, **options), (lock.lock_file,)
