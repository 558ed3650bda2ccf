"""Importing this makes the kernel one of ours."""

from .kernel import HELPER
from .process import (  # noqa: F401 They register.
    figures, libraries, library_settings, native_settings, own_modules, sessions, settings,
    streams, torch_operators,
)
from .shell.handlers import install

# Sent in twice (an agent that found its kernel again), the first stays.
if 'nbos_ping_request' not in HELPER.kernel.shell_handlers:
    install()
