"""Runs nbconvert or nbgitpuller for a browser's request, isolated like the user's kernels.

Arguments: this file's source, the package, its arguments as JSON, and other Pythons that may have
the package. The result goes to stdout through gzip, whose checksum reveals lost output.
After the exit code EXPLAINED, stdout has a message for the user instead.
"""

from __future__ import annotations

import sys

# A user's file such as random.py must not take the place of a module.
sys.path[:] = filter(None, sys.path)

import contextlib  # noqa: E402
import gzip  # noqa: E402
import importlib.util  # noqa: E402
import io  # noqa: E402
import json  # noqa: E402
import os  # noqa: E402
import re  # noqa: E402
import shutil  # noqa: E402
import subprocess  # noqa: E402
import tempfile  # noqa: E402
import zipfile  # noqa: E402
from pathlib import Path  # noqa: E402
from typing import Any, NoReturn  # noqa: E402
from urllib.parse import unquote  # noqa: E402

EXPLAINED = 3
# With less free disk space, Git could leave a course's files half written.
MIN_FREE_BYTES = 10 << 20
FAILURES = {
    'nbconvert': 'This notebook could not be converted. Send the details below to your '
                 'administrator, who can check the notebook and the package nbconvert.',
    'nbgitpuller': 'The course could not be copied into your folder. Check that you have '
                   'disk space for it and try again, or send the details below to your instructor.',
}
# How nbconvert says that a program is missing.
LACKING_TOOL = r"(\w+)(?= wasn't found| not found on PATH| is not installed)"
NO_TOOL = ('This format needs {}, which is not installed where your kernels run. Ask your '
           'administrator, or export HTML and print it from your browser.')


def explain(message: str) -> NoReturn:
    os.write(1, message.encode(errors='replace'))
    sys.exit(EXPLAINED)


def export(nbconvert: Any, format: str, sanitize: bool, path: str) -> bytes:
    """Returns a line with the file's extension, and then its content."""
    options = {'sanitize_html': sanitize} if format in ('html', 'slides') else {}
    name = Path(path).stem
    given = {'output_files_dir': f'{name}_files', 'unique_key': 'output'}
    exporter = nbconvert.get_exporter(format)(**options)
    if path.endswith('.ipynb'):
        document, resources = exporter.from_filename(path, given)
    else:
        notebook = importlib.import_module('jupytext').read(path)
        about = {'name': name, 'path': os.path.dirname(path)}
        document, resources = exporter.from_notebook_node(notebook, {**given, 'metadata': about})
    content = document if isinstance(document, bytes) else document.encode(errors='replace')
    extension = resources['output_extension']
    if resources.get('outputs') and extension != '.pdf':
        archive = io.BytesIO()
        with zipfile.ZipFile(archive, 'w') as files:
            for each, data in {name + extension: content, **resources['outputs']}.items():
                files.writestr(each, data)
        extension, content = '.zip', archive.getvalue()
    return f'{extension}\n'.encode() + content


def foreign_repository(repo: str) -> Path | None:
    """The Git directory of a repository on this machine that another account owns."""
    path = unquote(repo.removeprefix('file://')) if repo.startswith('file://') else repo
    for place in (f'{path}/.git', path, f'{path}.git') if os.path.isabs(path) else ():
        if os.path.isfile(f'{place}/HEAD'):
            return Path(place) if os.stat(place).st_uid != os.geteuid() else None
    return None


def read_through(view: Path, source: Path, urls: set[str]) -> None:
    """Has Git read `urls` from `view`, a repository of this user's with the commits of `source`.

    Git refuses another account's repository, whose hooks and configuration could run commands as
    this user. `safe.directory` would trust both. The view has neither.
    """
    for name in ('objects', 'refs', 'packed-refs', 'shallow'):
        if (source / name).exists():
            (view / name).symlink_to(source / name)
    with open(source / 'HEAD', 'rb') as head:
        (view / 'HEAD').write_bytes(head.read(1024))
    for at, url in enumerate(urls, int(os.environ.get('GIT_CONFIG_COUNT') or 0)):
        os.environ[f'GIT_CONFIG_KEY_{at}'] = f'url.{view.as_uri()}.insteadOf'
        os.environ[f'GIT_CONFIG_VALUE_{at}'] = url
        os.environ['GIT_CONFIG_COUNT'] = str(at + 1)


def check_reachable(repo: str, branch: str) -> None:
    """nbgitpuller hides git's own message about a repository that cannot be reached."""
    words = ['git', 'ls-remote', '--', repo, branch or 'HEAD']
    listed = subprocess.run(words, stdout=subprocess.PIPE, check=False)
    if listed.returncode:
        explain(f'{repo} could not be read. The address may be wrong, or the course private. '
                'Ask your instructor to check the link.')
    if not listed.stdout:
        lacking = f'branch "{branch}"' if branch else 'default branch'
        explain(f'The course has no {lacking}. Ask your instructor to check the link.')


def check_room() -> None:
    disk = shutil.disk_usage('.')
    # Some network file systems report no size.
    if disk.total and disk.free < MIN_FREE_BYTES:
        explain('The disk is too full for this course. Delete some files or tell your '
                'instructor, and then open the link again.')


def pull(nbgitpuller: Any, repo: str, folder: str, branch: str) -> bytes:
    os.environ['GIT_TERMINAL_PROMPT'] = '0'
    check_room()
    origin = repo
    # nbgitpuller would update whichever repository holds the folder.
    if os.path.lexists(folder):
        words = ['git', 'config', '--file', f'{folder}/.git/config', 'remote.origin.url']
        origin = subprocess.run(words, capture_output=True, text=True, check=False).stdout.strip()
        if len({each.rstrip('/').removesuffix('.git') for each in (origin, repo)}) > 1:
            explain(f'You have a folder {folder} that is no copy of {repo}. Rename it first.')
    with tempfile.TemporaryDirectory() as view:
        if source := foreign_repository(repo):
            read_through(Path(view), source, {repo, origin})
        check_reachable(repo, branch)
        for line in nbgitpuller.GitPuller(repo, folder, branch=branch or None).pull():
            print(line.rstrip())
    return b''


def main(source: str, package: str, arguments: str, *others: str) -> None:
    is_text = not json.loads(arguments).get('path', '.ipynb').endswith('.ipynb')
    needed = [package, 'jupytext'] if is_text else [package]
    if absent := next((each for each in needed if importlib.util.find_spec(each) is None), None):
        for at, python in enumerate(others):
            with contextlib.suppress(OSError):
                os.execv(python, [
                    python, '-I', '-c', source, source, package, arguments, *others[at + 1:]])
        explain(f'{absent} is not installed. Run this in a terminal: pip install {absent}')
    # jsonschema imports this optional package for a format that notebooks do not use. That import
    # takes longer than the rest of an export.
    hidden: Any = None
    sys.modules['rfc3987_syntax'] = hidden
    tool: Any = {'nbconvert': export, 'nbgitpuller': pull}[package]
    try:
        with contextlib.redirect_stdout(sys.stderr):
            result = tool(importlib.import_module(package), **json.loads(arguments))
    except Exception as error:
        print(error, file=sys.stderr)
        lacks = re.match(LACKING_TOOL, str(error))
        explain(NO_TOOL.format(lacks[1]) if lacks else FAILURES[package])
    sys.stdout.buffer.write(gzip.compress(result, 1))


main(*sys.argv[1:])
