"""Loguru: the sinks, levels and filters of its one logger."""

import atexit
import sys

from ..naming import loaded
from ..support import place


@place('sinks of loguru')
class Sinks:
    """A file sink is saved as an open file, so restoring it neither empties nor rotates the log."""

    @staticmethod
    def take() -> dict:
        logger = getattr(loaded('loguru'), 'logger', None)
        core = getattr(logger, '_core', None)
        return {} if core is None else {'core': core}

    @staticmethod
    def set_aside() -> dict:
        """Returns what `take` does, and leaves the logger as it was after Loguru's import."""
        if value := Sinks.take():
            logger = sys.modules['loguru'].logger
            logger._core = type(value['core'])()
            logger.add(sys.stderr)
        return value

    @staticmethod
    def give(value: dict) -> None:
        logger = sys.modules['loguru'].logger
        logger._core = value['core']
        # At its exit, a standby would compress or delete the files that the kernel still writes.
        atexit.unregister(logger.remove)
