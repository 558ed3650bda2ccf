"""The `sitecustomize` of Pythons that a kernel starts (see children.py).

Any Python of the host may run this file, so it uses no newer syntax.
"""

import os
import sys

if __name__ == 'sitecustomize':
    if 'CUDA_LEASED_DEVICES' in os.environ and sys.hexversion >= 0x03060000:
        __import__('_nbos_gpus').start_child()
    # Python loads only one module of this name, so load the one that this file has hidden.
    sys.path[:] = [folder for folder in sys.path if folder != os.path.dirname(__file__)]
    own = sys.modules.pop(__name__)
    try:
        __import__(__name__)
    except ImportError as error:
        sys.modules[__name__] = own
        if getattr(error, 'name', __name__) != __name__:
            raise
