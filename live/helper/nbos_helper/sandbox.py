"""Keeps a disposable process from writing outside its scratch directory, and from connecting.

Linux enforces this with Landlock, also for native code and child processes. An audit hook names
what Python code has tried. Neither can be removed, so no process that runs cells is confined.

A trial import runs this file outside the package, so it imports only the standard library.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import os
import struct
import sys
import tempfile
import threading
from collections.abc import Iterator
from types import FrameType
from typing import Any, NamedTuple

CREATE_RULESET, ADD_RULE, RESTRICT_SELF = 444, 445, 446
ASK_VERSION = PATH_BENEATH = 1
SET_NO_NEW_PRIVS = 38
WRITE_FILE, REFER, TRUNCATE = 1 << 1, 1 << 13, 1 << 14
# The nine rights to make or remove a file of some type.
CHANGE_DIRECTORY = 0x1FF0
CONNECT_TCP = 1 << 1

WRITE_FLAGS = os.O_WRONLY | os.O_RDWR | os.O_CREAT | os.O_TRUNC
# Audit event → the positions of the paths that it changes. Landlock allows the last three, and
# before Linux 6.2 also the fourth from the end.
CHANGES = {
    'os.mkdir': (0,), 'os.remove': (0,), 'os.rmdir': (0,), 'shutil.rmtree': (0,),
    'os.rename': (0, 1), 'os.link': (1,), 'os.symlink': (1,),
    'os.truncate': (0,), 'os.chmod': (0,), 'os.chown': (0,), 'os.utime': (0,),
}
CONNECTIONS = ('socket.connect', 'socket.sendto', 'socket.getaddrinfo')
PROGRAMS = ('subprocess.Popen', 'os.system', 'os.posix_spawn', 'os.exec')
WATCHED = frozenset(('open', 'sqlite3.connect', *CHANGES, *CONNECTIONS, *PROGRAMS))

STANDARD_LIBRARY = os.path.dirname(os.__file__)
PACKAGE_FOLDERS = ('site-packages', 'dist-packages')
# Libraries that cannot work without writing to their cache get one in the scratch directory.
MOVED_CACHES = ('NUMBA_CACHE_DIR', 'TRITON_CACHE_DIR', 'TORCHINDUCTOR_CACHE_DIR')
CACHE_VARIABLES = ('XDG_CACHE_HOME', 'XDG_CONFIG_HOME', 'HF_HOME', 'HF_HUB_CACHE',
                   'HF_DATASETS_CACHE', 'TORCH_HOME', 'KERAS_HOME', 'MPLCONFIGDIR')
CACHES_IN_HOME = ('.cache', '.config', '.keras', '.nv')
MAX_ATTEMPTS = 1000


class Attempt(NamedTuple):
    """Something that the sandbox has refused."""

    # Completes "the module …", as in "writes to results.csv".
    what: str
    # False for what a library does for itself: during its own import, or in its cache.
    is_users: bool
    # The innermost module whose top level was running, or ''.
    module: str


class Sandbox:
    # '' unless this process is confined.
    scratch = ''
    # The only directory that may be changed now, or '' for all. See also load_guard.py.
    writable = ''
    attempts: list[Attempt] = []


def system_call(number: int, *arguments: Any) -> int:
    words = [ctypes.c_long(each) if type(each) is int else each for each in (number, *arguments)]
    result = ctypes.CDLL(None, use_errno=True).syscall(*words)
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def landlock_version() -> int:
    """0 if the system has no Landlock, or does not let this process use it."""
    with contextlib.suppress(OSError):
        return system_call(CREATE_RULESET, None, 0, ASK_VERSION) if sys.platform == 'linux' else 0
    return 0


def restrict(scratch: str, version: int) -> None:
    """Applies to the calling thread, and to the threads and processes that it starts."""
    of_files = WRITE_FILE | (TRUNCATE if version >= 3 else 0)
    handled = of_files | CHANGE_DIRECTORY | (REFER if version >= 2 else 0)
    rights = struct.pack('QQ', handled, CONNECT_TCP if version >= 4 else 0)
    with contextlib.ExitStack() as closing:
        rules = system_call(CREATE_RULESET, rights, len(rights), 0)
        closing.callback(os.close, rules)
        for path, allowed in ((scratch, handled), (os.devnull, of_files)):
            descriptor = os.open(path, os.O_PATH)
            closing.callback(os.close, descriptor)
            system_call(ADD_RULE, rules, PATH_BENEATH, struct.pack('=Qi', allowed, descriptor), 0)
        ctypes.CDLL(None).prctl(SET_NO_NEW_PRIVS, *map(ctypes.c_ulong, (1, 0, 0, 0)))
        system_call(RESTRICT_SELF, rules, 0)


def confine(scratch: str) -> None:
    """Without Landlock, only what Python code does is refused."""
    # Do not resolve symlinks: a kernel with its own account can reach the scratch directory only
    # through a file descriptor's path.
    Sandbox.scratch = Sandbox.writable = os.path.abspath(scratch)
    temporary = os.path.join(Sandbox.scratch, 'tmp')
    os.makedirs(temporary, exist_ok=True)
    tempfile.tempdir = os.environ['TMPDIR'] = temporary
    os.environ.update({name: os.path.join(temporary, name) for name in MOVED_CACHES})
    # Hugging Face then reads its cache, without first asking whether the files are current.
    os.environ['HF_HUB_OFFLINE'] = '1'
    sys.dont_write_bytecode = True
    if version := landlock_version():
        restrict(Sandbox.scratch, version)
    sys.addaudithook(audit)


def is_below(path: str, folder: str) -> bool:
    return (path + os.sep).startswith(folder + os.sep)


def is_outside(path: str) -> bool:
    path = os.path.realpath(path)
    return path != os.devnull and not is_below(path, os.path.realpath(Sandbox.writable))


def changed_path(event: str, arguments: tuple) -> str:
    """The path outside the scratch directory that a call would change, or ''."""
    if event == 'open':
        paths = arguments[:1] if arguments[2] & WRITE_FLAGS else ()
    else:
        paths = [arguments[at] for at in CHANGES[event]]
        # A path that is relative to a descriptor, as inside `rmtree`, is left to Landlock.
        if event in ('os.remove', 'os.rmdir') and arguments[-1] not in (-1, None):
            return ''
    names = [os.fsdecode(each) for each in paths if type(each) is not int]
    path = next(filter(is_outside, names), '')
    # These calls fail by themselves, as in `os.makedirs(path, exist_ok=True)`.
    must_exist = event in ('os.remove', 'os.rmdir', 'shutil.rmtree')
    is_futile = event == 'os.mkdir' if os.path.lexists(path) else must_exist
    return '' if is_futile else path


def callers() -> Iterator[FrameType]:
    """The running frames, innermost first, without the helper's and the standard library's."""
    frame: FrameType | None = sys._getframe()
    while frame is not None:
        file = frame.f_code.co_filename
        is_standard = file.startswith(('<frozen', STANDARD_LIBRARY)) and not is_library(frame)
        if not is_standard and not file.startswith('nbos_helper/'):
            yield frame
        frame = frame.f_back


def is_library(frame: FrameType) -> bool:
    return any(folder in frame.f_code.co_filename for folder in PACKAGE_FOLDERS)


def is_cache(path: str) -> bool:
    path = os.path.realpath(path)
    folders = [*(os.environ.get(name) for name in CACHE_VARIABLES),
               *(os.path.expanduser('~/' + name) for name in CACHES_IN_HOME)]
    return any(name in path for name in ('__pycache__', *PACKAGE_FOLDERS)) or any(
        is_below(path, os.path.realpath(each)) for each in folders if each)


def describe(event: str, arguments: tuple) -> tuple[str, str]:
    """What a call would do, or '' if it is harmless, and the path that it would change."""
    if event in PROGRAMS:
        # Refuse programs that user code starts, because their writes would fail unnoticed.
        # Libraries may start programs, which they do to query the machine.
        caller = sys._getframe(3)
        while caller.f_back and caller.f_globals.get('__name__') in ('subprocess', 'os'):
            caller = caller.f_back
        is_users = caller is next(callers(), None) and not is_library(caller)
        return 'starts a program' if is_users else '', ''
    if event in CONNECTIONS:
        address = arguments[:2] if event == 'socket.getaddrinfo' else arguments[1]
        return f'connects to {address[0] if type(address) is tuple else address}', ''
    if event == 'sqlite3.connect':
        path = os.fsdecode(arguments[0])
        is_harmless = not path or any(each in path for each in (':memory:', 'mode=memory', '=ro'))
        is_harmless = is_harmless or not is_outside(path.removeprefix('file:'))
        return '' if is_harmless else f'opens the database {path} for writing', path
    path = changed_path(event, arguments)
    return path and f'writes to {path}', path


def audit(event: str, arguments: tuple) -> None:
    if event in WATCHED:
        attempt, path = attempt_of(event, arguments)
        if attempt is not None:
            refuse(attempt, path)


def attempt_of(event: str, arguments: tuple) -> tuple[Attempt | None, str]:
    """For an audit hook: what a call attempts, or None if it is harmless, and its path."""
    # The kernel's own threads keep its history and its sockets.
    if threading.current_thread() is not threading.main_thread():
        return None, ''
    what, path = describe(event, arguments)
    if not what:
        return None, ''
    frames = list(callers())
    importing = next((each for each in frames if each.f_code.co_name == '<module>'
                      and each.f_globals.get('__name__') not in (None, '__main__')), None)
    is_own = (importing is not None and is_library(importing)) or (
        bool(path and frames) and is_library(frames[0]) and is_cache(path))
    module = '' if importing is None else importing.f_globals.get('__name__', '')
    return Attempt(what, not is_own, module), path


def refuse(attempt: Attempt, path: str) -> None:
    if len(Sandbox.attempts) < MAX_ATTEMPTS:
        Sandbox.attempts.append(attempt)
    raise PermissionError(errno.EACCES, 'NotebookOS allows this only in a cell', path or None)
