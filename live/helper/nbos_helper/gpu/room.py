"""Gives this kernel and its children the means to ask the host's agent for GPU memory."""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
import sys
from pathlib import Path

from . import stand_in
from .stand_in import DRIVER_LINK, NAME, STAND_IN

# The socket on which the stand-in asks.
ROOM = 'NOTEBOOKOS_GPU_ROOM'
MAX_SEARCH_S = 10


class Room:
    # Where the agent puts the stand-in once its trial has passed, and the path of the link to it.
    # None if this kernel gets no stand-in, or has loaded it.
    awaited: tuple[Path, Path] | None = None


def offer_room(socket: str, folder: str) -> None:
    """Call before the environment of the start is remembered, so that this counts as no change.

    The links go into `folder`, which an account or a container must be able to write.
    """
    # Children do not inherit the descriptor through which a kernel reaches its directories.
    socket, folder = (each.replace('/proc/self/', f'/proc/{os.getpid()}/')
                      for each in (socket, folder))
    link = Path(folder, 'driver', 'libcuda.so')
    os.environ.update({ROOM: socket, STAND_IN: str(link)})
    Room.awaited = Path(socket + '.so'), link
    load_stand_in()


def load_stand_in() -> None:
    """Call again before code runs, for a kernel that has started before its host's trial ended."""
    if Room.awaited is None or not Room.awaited[0].exists():
        return
    (library, link), Room.awaited = Room.awaited, None
    with contextlib.suppress(OSError, subprocess.SubprocessError):
        driver = path_of_driver()
        if driver is not None:
            link.parent.mkdir()
            link.with_name(DRIVER_LINK).symlink_to(driver)
            link.symlink_to(library)
            stand_in.load()


def path_of_driver() -> str | None:
    """Asks the dynamic linker, as ldd does. Once loaded here, the driver would keep its name."""
    env = {**os.environ, 'LD_TRACE_LOADED_OBJECTS': '1', 'LD_PRELOAD': NAME}
    listing = subprocess.run([sys.executable, '-S', '-c', ''], env=env, timeout=MAX_SEARCH_S,
                             stdin=subprocess.DEVNULL, capture_output=True).stdout
    found = re.search(rf'{re.escape(NAME)} => (/.*) \(0x', os.fsdecode(listing))
    return found[1] if found else None
