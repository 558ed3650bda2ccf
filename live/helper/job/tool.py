"""Runs nbconvert or nbgitpuller for a browser's request, isolated like the user's kernels.

Arguments: this file's source, the package, its arguments as JSON, and other Pythons that may have
the package. The result goes to stdout through gzip, whose checksum reveals lost output.
"""

from __future__ import annotations

import sys

# A user's file such as random.py must not take the place of a module.
sys.path[:] = filter(None, sys.path)

import contextlib  # noqa: E402
import gzip  # noqa: E402
import importlib.util  # noqa: E402
import json  # noqa: E402
import os  # noqa: E402
import subprocess  # noqa: E402
from pathlib import Path  # noqa: E402
from typing import Any  # noqa: E402


def export(nbconvert: Any, format: str, sanitize: bool, path: str) -> str:
    """Returns a line with the file's extension, and then its content."""
    # A user's environment is layered on the one that has nbconvert's templates.
    shares = [str(each / 'share/jupyter') for each in Path(nbconvert.__file__).parents[3:5]]
    os.environ['JUPYTER_PATH'] = os.pathsep.join(shares)
    options = {'sanitize_html': sanitize} if format == 'html' else {}
    text, resources = nbconvert.get_exporter(format)(**options).from_filename(path)
    return f'{resources["output_extension"]}\n{text}'


def pull(nbgitpuller: Any, repo: str, folder: str, branch: str) -> str:
    os.environ['GIT_TERMINAL_PROMPT'] = '0'
    # nbgitpuller would update whichever repository holds the folder.
    if os.path.lexists(folder):
        words = ['git', 'config', '--file', f'{folder}/.git/config', 'remote.origin.url']
        origin = subprocess.run(words, capture_output=True, text=True, check=False).stdout.strip()
        if len({each.rstrip('/').removesuffix('.git') for each in (origin, repo)}) > 1:
            sys.exit(f'You have a folder {folder} that is no copy of {repo}. Rename it first.')
    # nbgitpuller hides git's own message about a repository that cannot be reached.
    if subprocess.call(['git', 'ls-remote', '--', repo, 'HEAD'], stdout=subprocess.DEVNULL):
        sys.exit(1)
    for line in nbgitpuller.GitPuller(repo, folder, branch=branch or None).pull():
        print(line.rstrip())
    return ''


def main(source: str, package: str, arguments: str, *others: str) -> None:
    if importlib.util.find_spec(package) is None:
        for at, python in enumerate(others):
            with contextlib.suppress(OSError):
                os.execv(python, [
                    python, '-I', '-c', source, source, package, arguments, *others[at + 1:]])
        sys.exit(f'{package} is not installed. Run this in a terminal: pip install {package}')
    # jsonschema imports this optional package for a format that notebooks do not use. That import
    # takes longer than the rest of an export.
    hidden: Any = None
    sys.modules['rfc3987_syntax'] = hidden
    tool: Any = {'nbconvert': export, 'nbgitpuller': pull}[package]
    try:
        with contextlib.redirect_stdout(sys.stderr):
            result = tool(importlib.import_module(package), **json.loads(arguments))
    except Exception as error:
        sys.exit(f'{type(error).__name__}: {error}')
    sys.stdout.buffer.write(gzip.compress(result.encode(errors='replace'), 1))


main(*sys.argv[1:])
