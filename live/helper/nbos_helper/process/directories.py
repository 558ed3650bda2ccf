"""Finds a directory again in another process, also if a folder above it was renamed meanwhile."""

from __future__ import annotations

import contextlib
import os
from os import getcwd, readlink, stat  # A cell may replace those of the module.
from os.path import normpath, relpath

# (path, inode, relative path from the notebook's folder). Hosts that share a file system see the
# same inodes, but not the same device numbers.
Identity = tuple


class NotebookFolder:
    """The directory in which this process ran its first cell."""

    path, descriptor, inode = '', -1, None

    @classmethod
    def remember(cls) -> None:
        cls.path, cls.inode = getcwd(), inode_at('.')
        with contextlib.suppress(OSError):
            cls.descriptor = os.open('.', os.O_RDONLY)

    @classmethod
    def now(cls) -> str:
        """On Linux this follows a rename."""
        with contextlib.suppress(OSError):
            path = readlink(f'/proc/self/fd/{cls.descriptor}')
            if inode_at(path) == cls.inode:
                return path
        return cls.path


def inode_at(path: str) -> int | None:
    try:
        return stat(path).st_ino
    except OSError:
        return None


def identity_of(path: str) -> Identity:
    return path, inode_at(path), relpath(path, NotebookFolder.now() or None)


def beside_notebook(identity: Identity) -> str:
    return normpath(f'{NotebookFolder.now()}/{identity[2]}')


def found_again(identity: Identity) -> str:
    """The directory's new path if it has moved with the notebook's folder, or else its old one."""
    (path, inode, _), moved = identity, beside_notebook(identity)
    return moved if inode_at(path) != inode and inode_at(moved) == inode else path
