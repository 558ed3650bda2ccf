"""Lets this kernel and its child processes ask the host's agent for GPU memory."""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
import sys
from pathlib import Path

from . import stand_in
from .stand_in import DRIVER_LINK, NAME, STAND_IN

# The variable that holds the path of the agent's socket, to which the stand-in sends requests.
ROOM = 'NOTEBOOKOS_GPU_ROOM'
MAX_SEARCH_S = 10


class Room:
    # The path at which the agent writes the stand-in once its trial has passed, and the path of the
    # symlink to create for it. None if this kernel gets no stand-in, or has already tried to load
    # it.
    awaited: tuple[Path, Path] | None = None


def offer_room(socket: str, folder: str) -> None:
    """Puts the paths of the agent's socket and of the stand-in into the environment.

    Call before the initial environment is recorded, so that these variables are not saved as a
    change. Symlinks are created in `folder`, so the kernel's account or container must be able to
    write there.
    """
    # Children do not inherit the descriptor through which a kernel reaches its directories.
    socket, folder = (each.replace('/proc/self/', f'/proc/{os.getpid()}/')
                      for each in (socket, folder))
    link = Path(folder, 'driver', 'libcuda.so')
    os.environ.update({ROOM: socket, STAND_IN: str(link)})
    Room.awaited = Path(socket + '.so'), link
    load_stand_in()


def load_stand_in() -> None:
    """Loads the stand-in if the agent has provided it by now.

    Call again before code runs, because the kernel may have started before its host's trial ended.
    """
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
    """Finds the real driver by asking the dynamic linker in a child process, as ldd does.

    Loading the driver in this process would claim the name libcuda.so.1, which the stand-in needs.
    """
    env = {**os.environ, 'LD_TRACE_LOADED_OBJECTS': '1', 'LD_PRELOAD': NAME}
    listing = subprocess.run([sys.executable, '-S', '-c', ''], env=env, timeout=MAX_SEARCH_S,
                             stdin=subprocess.DEVNULL, capture_output=True).stdout
    found = re.search(rf'{re.escape(NAME)} => (/.*) \(0x', os.fsdecode(listing))
    return found[1] if found else None
