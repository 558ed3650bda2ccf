"""What an interactive shell needs beyond a job: its profile, and a watch on its programs."""

from __future__ import annotations

import contextlib
import ctypes
import os
import tempfile
import time
from typing import Any

PR_SET_CHILD_SUBREAPER = 36
SAMPLE_S = 1
MAX_NAMES = 16
# A shell that uses this fraction of a core counts as busy, for example with a shell loop.
BUSY_SHARE = 0.05
SHELLS = {'sh', 'ash', 'dash', 'bash', 'zsh', 'fish', 'ksh', 'csh', 'tcsh'}
MULTIPLEXERS = {'tmux', 'screen'}
# Daemons that shell profiles and prompts start. They do not count as user activity.
AGENTS = ('ssh-agent', 'gpg-agent', 'dbus-', 'gitstatusd')

# Debian's /etc/profile replaces PATH, which would hide the Python of notebooks. The variable stays
# set for the login shells of tmux, where /etc/profile.d/nbos.sh of `nbos install` reads it.
RESTORE_PATH = """
PATH=$NOTEBOOKOS_PATH:$PATH
unset ENV
"""
# In POSIX mode, bash reads only the file $ENV. That is the one way to act between the site's
# profile and the user's, which must have the last word.
BASH_PROFILE = f"""
set +o posix
shopt -u inherit_errexit 2>/dev/null
HISTFILE=~/.bash_history
[ -r /etc/profile ] && . /etc/profile
{RESTORE_PATH}
if [ -r ~/.bash_profile ]; then . ~/.bash_profile
elif [ -r ~/.bash_login ]; then . ~/.bash_login
elif [ -r ~/.profile ]; then . ~/.profile
elif [ -r ~/.bashrc ]; then . ~/.bashrc
fi
"""
SYSTEM_PATH = {'', '/usr/local/sbin', '/usr/local/bin', '/usr/sbin', '/usr/bin', '/sbin', '/bin'}


def gpu_tmux_folder() -> str | None:
    """Terminals with a GPU meet in a tmux server of their own, since the usual one has no GPU."""
    path = f'/tmp/nbos-gpu-tmux-{os.getuid()}'
    with contextlib.suppress(OSError):
        os.makedirs(path, 0o700, exist_ok=True)
        if os.lstat(path).st_uid == os.getuid():
            return path
    return None


class Shell:
    def __init__(self, job: dict) -> None:
        self.outlives_shell = job['outlivesShell']
        self.has_gpu = job['hasGpu']
        self.folder: Any = None
        self.sampled_at = 0.0
        self.cpu_seconds: dict[int, float] = {}
        self.zombies: set[int] = set()
        # Adopt daemons such as tmux, so that they remain descendants of this process.
        with contextlib.suppress(AttributeError):
            ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)

    def log_in(self, program: str, env: dict) -> list[str]:
        """Returns the command line of a login shell, and adapts `env` for it."""
        # uv would prefer the notebooks' environment to a project's .venv.
        env.pop('VIRTUAL_ENV', None)
        env['SHELL'] = program
        is_bash = os.path.basename(program) == 'bash'
        try:
            self.folder = tempfile.TemporaryDirectory(prefix='nbos-shell-')
            with open(os.path.join(self.folder.name, 'profile'), 'w') as file:
                file.write(BASH_PROFILE if is_bash else RESTORE_PATH)
        except OSError:
            # The user of a full disk needs a shell to make room.
            return [program]
        if not self.outlives_shell:
            # A tmux server has the GPUs and the lifetime of the terminal that has started it.
            env['TMUX_TMPDIR'] = self.folder.name
        elif self.has_gpu:
            env['TMUX_TMPDIR'] = gpu_tmux_folder() or self.folder.name
        own = [each for each in env.get('PATH', '').split(':') if each not in SYSTEM_PATH]
        env.update(ENV=file.name, NOTEBOOKOS_PATH=':'.join(own) or '/usr/local/bin')
        return [program, '--posix', '-l'] if is_bash else [program, '-l']

    def close(self) -> None:
        if self.folder:
            self.folder.cleanup()

    def is_due(self) -> bool:
        return time.monotonic() - self.sampled_at >= SAMPLE_S

    def sample(self, shell: int) -> dict | None:
        """What runs besides the prompt of the process `shell`. None if that cannot be known."""
        busy_seconds = BUSY_SHARE * max(SAMPLE_S, time.monotonic() - self.sampled_at)
        self.sampled_at = time.monotonic()
        try:
            import psutil
        except ImportError:
            return None
        before, self.cpu_seconds = self.cpu_seconds, {}
        names: set[str] = set()
        zombies: set[int] = set()
        is_busy = False
        for each in psutil.Process().children(recursive=True):
            with contextlib.suppress(psutil.Error, OSError):
                # The kernel's own session has only helpers of NotebookOS.
                if os.getsid(each.pid) == os.getsid(0):
                    continue
                if each.status() == psutil.STATUS_ZOMBIE:
                    zombies.add(each.pid)
                    continue
                name = each.name().partition(':')[0]
                if name.startswith(AGENTS) or each.name() == 'tmux: client':
                    continue
                used = self.cpu_seconds[each.pid] = sum(each.cpu_times()[:4])
                is_prompt = (
                    name in SHELLS and all(word.startswith('-') for word in each.cmdline()[1:])
                    and used - before.get(each.pid, used) < busy_seconds)
                is_busy = is_busy or not (is_prompt or name in MULTIPLEXERS)
                if each.pid != shell or not is_prompt:
                    names.add(name.encode(errors='replace').decode()[:32])
        # Reap zombies seen in two samples in a row: they are adopted orphans that nobody waits for.
        for pid in (zombies & self.zombies) - {shell}:
            with contextlib.suppress(OSError):
                os.waitpid(pid, os.WNOHANG)
        self.zombies = zombies
        return {'programs': sorted(names - SHELLS or names)[:MAX_NAMES], 'isBusy': is_busy}
