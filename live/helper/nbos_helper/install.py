"""Importing this makes the kernel one of ours."""

from .kernel import HELPER
from .process import ambient, figures, lazy_submodules, libraries, native_settings  # noqa: F401

# Importing registers the adapters, and state is restored in that order.
from . import libraries as supported_libraries  # noqa: F401
from .process import own_modules, settings, streams, torch_operators  # noqa: F401
from .shell.handlers import install

# Sent in twice (an agent that found its kernel again), the first stays.
if 'nbos_ping_request' not in HELPER.kernel.shell_handlers:
    install()
