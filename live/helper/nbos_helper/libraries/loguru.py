"""Loguru: the sinks, levels and filters of its one logger."""

import atexit
import io
import os
import sys

from ..naming import loaded
from ..support import ON_TAKEOVER, place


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


def recognise_files() -> None:
    """With `watch=True`, a sink reopens a file whose device number differs, as on another host."""
    for handler in getattr(Sinks.take().get('core'), 'handlers', {}).values():
        sink = getattr(handler._sink, '__dict__', {})
        file = sink.get('_file')
        if sink.get('_watch') and isinstance(file, io.IOBase) and not file.closed:
            status = os.fstat(file.fileno())
            sink.update(_file_dev=status.st_dev, _file_ino=status.st_ino)


ON_TAKEOVER.append(recognise_files)
