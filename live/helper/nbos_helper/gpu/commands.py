"""Notices that a `!command` has failed, which IPython does not count as an error of its cell."""

from __future__ import annotations

import functools
import signal
from typing import Any

from ..naming import loaded

# The exit codes of success, and of a command that its user has interrupted.
NO_FAILURE = (0, None, -signal.SIGINT, 128 + signal.SIGINT)


class Commands:
    """IPython's own `_exit_code` is that of the last command, also if an earlier cell ran it."""

    # The exit code of the last command of this cell that has failed, or 0.
    exit_code = 0


def watch_commands() -> None:
    """Wraps the function below `shell.system`, which itself reads its caller's local variables."""
    module: Any = loaded('ipykernel.zmqshell')
    original = getattr(module, 'system', None)
    if original is None:
        return

    @functools.wraps(original)
    def system(*arguments: Any, **named: Any) -> Any:
        exit_code = original(*arguments, **named)
        if exit_code not in NO_FAILURE:
            Commands.exit_code = exit_code
        return exit_code

    module.system = system
