"""Everyday shell commands, and %autoreload, as far as they are known to need no GPU."""

from __future__ import annotations

import re
import shlex
import sys

from ..process.settings import Autoreload
from .known import MayUseGpu

PROGRAMS = frozenset('''
    cat cd chmod cp curl date df du echo free git grep gunzip gzip head hostname ln ls mkdir mv
    nvidia-smi pip pip3 ps pwd rm rmdir sort tail tar touch tree unzip wc wget which whoami zip
'''.split())
SEPARATORS = frozenset(('&&', '||', ';', '|'))
REDIRECTIONS = frozenset(('>', '>>', '<', '>&', '&>'))
# Matches text that IPython or the shell expands, and addresses of local servers, which may use a
# GPU.
NOT_LITERAL = re.compile(r'[{$`\n]|localhost|127\.0\.0\.1')
# Arguments that make git or tar run an arbitrary command.
RUNS_COMMAND = re.compile(r'(bisect|rebase|foreach|--to-command|--checkpoint-action)(=|$)')


def is_chore(command: str) -> bool:
    """Whether a command line runs only the listed programs."""
    if NOT_LITERAL.search(command):
        return False
    words = shlex.shlex(command, posix=True, punctuation_chars=True)
    words.whitespace_split = True
    # For the shell, a `#` inside a word begins no comment.
    words.commenters = ''
    is_program = True
    for word in words:
        is_operator = word != '' and word.strip(words.punctuation_chars) == ''
        if is_program and word not in PROGRAMS or RUNS_COMMAND.match(word):
            return False
        if is_operator and word not in SEPARATORS | REDIRECTIONS:
            return False
        is_program = word in SEPARATORS
    return True


def is_chore_magic(name: str, line: str, magic: object) -> bool:
    """For %autoreload, %pip, and aliases such as %ls."""
    if name in ('load_ext', 'reload_ext'):
        return line.strip() == 'autoreload'
    if name == 'autoreload':
        # Without a mode, %autoreload reloads modules at once, which runs user code.
        return line.strip() in ('0', '1', '2', '3', 'off', 'explicit', 'all', 'complete')
    if type(magic).__module__ == 'IPython.core.alias':
        return is_chore(f'{vars(magic)["cmd"]} {line}')
    return name == 'pip' and is_chore(f'pip {line}')


def is_autoreloads(hook: object) -> bool:
    return getattr(hook, '__module__', '') in ('autoreload', 'IPython.extensions.autoreload')


def check_autoreload() -> None:
    """Before a cell, %autoreload runs the files that have changed."""
    if not Autoreload.is_on():
        return
    reloader = Autoreload.reloader()
    for name in list(sys.modules if reloader.check_all else reloader.modules):
        if name in reloader.skip_modules or name not in reloader.modules_mtimes:
            continue
        file, changed_at = reloader.filename_and_mtime(sys.modules.get(name))
        if file is not None and changed_at > reloader.modules_mtimes[name]:
            raise MayUseGpu(f'%autoreload will run the changed file of {name}')
