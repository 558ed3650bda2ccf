"""notebook.py SOURCE TARGET PARAMETERS: the command of a job that runs a notebook.

It needs only ipykernel and its dependencies, since an environment may lack nbclient and nbformat.
"""

from __future__ import annotations

import ast
import contextlib
import json
import os
import queue
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from typing import Any

# Most characters of output that are stored for one cell.
CELL_CHARS = 32 << 20
SAVE_EVERY_S = 30
START_S = 600
GPUS_MAGIC = re.compile(r'^%%?gpus\b.*\n?', re.MULTILINE)
COLOR = re.compile(r'\x1b\[[0-9;]*m')
# A job's variables are not replicated, so `save` and `exclude` have nothing to do.
NBOS_MODULE = """
import sys, types
nbos = sys.modules['nbos'] = types.ModuleType('nbos')
nbos.save = nbos.exclude = nbos.include = lambda *names: None
nbos.status = nbos.output = lambda *_: print('NotebookOS: not available in a job.', file=sys.stderr)
"""


def read_notebook(path: str) -> dict:
    try:
        with open(path, encoding='utf-8') as file:
            notebook = json.load(file)
        is_valid = notebook['nbformat'] == 4 and isinstance(notebook['cells'], list)
    except (ValueError, KeyError, TypeError):
        notebook, is_valid = {}, False
    if not is_valid:
        sys.exit(f'{path} is not a notebook of nbformat 4. Save it from Jupyter first.')
    language = notebook.get('metadata', {}).get('kernelspec', {}).get('language') or 'python'
    if language.lower() != 'python':
        sys.exit(f'{path} is in {language}, not Python. Try: nbos run -- jupyter execute {path}')
    return notebook


def inject(notebook: dict, parameters: dict[str, str]) -> None:
    """Adds a cell that sets the parameters, where and as papermill does."""
    def tagged(tag: str) -> list[int]:
        tags = (cell.get('metadata', {}).get('tags', ()) for cell in notebook['cells'])
        return [at for at, each in enumerate(tags) if tag in each]

    lines = ['# Parameters\n', *(f'{name} = {value}\n' for name, value in parameters.items())]
    cell = {'cell_type': 'code', 'metadata': {'tags': ['injected-parameters']}, 'source': lines}
    if notebook.get('nbformat_minor', 0) >= 5:
        cell['id'] = os.environ['NOTEBOOKOS_JOB']
    earlier, defaults = tagged('injected-parameters'), tagged('parameters')
    if earlier:
        notebook['cells'][earlier[0]] = cell
    else:
        notebook['cells'].insert(defaults[0] + 1 if defaults else 0, cell)
    if defaults:
        known = re.findall(r'\w+', ''.join(notebook['cells'][defaults[0]]['source']))
        for name in sorted(parameters.keys() - known):
            print(f'The cell tagged "parameters" does not mention {name}.', file=sys.stderr)
    else:
        print('No cell is tagged "parameters", so they are set first, and any cell that assigns '
              'them overrides them.', file=sys.stderr)
    with contextlib.suppress(ValueError, SyntaxError, TypeError):
        values = {name: ast.literal_eval(value) for name, value in parameters.items()}
        stored = json.loads(json.dumps(values, allow_nan=False))
        notebook.setdefault('metadata', {}).setdefault('papermill', {})['parameters'] = stored


def version_of(path: str) -> int | None:
    return os.stat(path).st_mtime_ns if os.path.exists(path) else None


def without_overwritten(text: str) -> str:
    """Keeps the last state of each progress bar."""
    return '\n'.join(line.rstrip('\r').rpartition('\r')[2] for line in text.split('\n'))


class Run:
    def __init__(self, source: str, target: str) -> None:
        self.target = os.path.realpath(target)
        self.version = version_of(self.target)
        self.notebook = read_notebook(source)
        self.saved_at = time.monotonic()
        self.displays: dict[str, list] = {}
        self.clears_next = False
        self.chars = 0
        self.stop_signal = 0

    def save(self) -> None:
        if version_of(self.target) != self.version:
            other = f'{os.path.splitext(self.target)[0]}.{os.environ["NOTEBOOKOS_JOB"]}.ipynb'
            print(f'{self.target} was changed meanwhile. Outputs go to {other}.', file=sys.stderr)
            self.target = other
        for cell in self.notebook['cells']:
            for output in cell.get('outputs', ()):
                if output['output_type'] == 'stream':
                    output['text'] = without_overwritten(''.join(output['text'])).splitlines(True)
        part = f'{self.target}.{os.environ["NOTEBOOKOS_JOB"]}.part'
        try:
            with open(part, 'w', encoding='utf-8', errors='replace') as file:
                with contextlib.suppress(OSError):
                    shutil.copymode(self.target, part)
                    os.chown(part, -1, os.stat(self.target).st_gid)
                file.write(json.dumps(self.notebook, indent=1, ensure_ascii=False) + '\n')
                file.flush()
                os.fsync(file.fileno())
            os.replace(part, self.target)
        except OSError as error:
            error.filename = self.target
            raise
        finally:
            with contextlib.suppress(OSError):
                os.remove(part)
        self.version, self.saved_at = version_of(self.target), time.monotonic()

    def store(self, outputs: list, kind: str, content: dict) -> None:
        display = (content.pop('transient', None) or {}).get('display_id')
        for shown in self.displays.get(display or '', ()):
            shown.update(data=content['data'], metadata=content['metadata'])
        if kind not in ('clear_output', 'stream', 'display_data', 'execute_result', 'error'):
            return
        if self.clears_next or (kind == 'clear_output' and not content['wait']):
            outputs.clear()
            self.chars = 0
        self.clears_next = kind == 'clear_output' and content['wait']
        if kind == 'clear_output' or (self.chars > CELL_CHARS and kind != 'error'):
            return
        self.chars += len(str(content))
        if self.chars > CELL_CHARS and kind != 'error':
            text = 'NotebookOS: further output of this cell is left out: it is too large.\n'
            kind, content, display = 'stream', {'name': 'stderr', 'text': text}, None
        if kind != 'stream':
            outputs.append({'output_type': kind, **content})
        elif outputs and outputs[-1].get('name') == content['name']:
            outputs[-1]['text'].append(content['text'])
        else:
            outputs.append({'output_type': kind, **content, 'text': [content['text']]})
        if display:
            self.displays.setdefault(display, []).append(outputs[-1])

    def receive(self, get: Any, request: str, kernel: subprocess.Popen) -> dict:
        while True:
            try:
                message = get(timeout=0.5)
                if message['parent_header'].get('msg_id') == request:
                    return message
            except queue.Empty:
                if kernel.poll() is not None:
                    if self.stop_signal:
                        sys.exit(128 + self.stop_signal)
                    status = kernel.returncode
                    print(f"The notebook's kernel ended with status {status}.", file=sys.stderr)
                    sys.exit(128 + signal.SIGKILL if status == -signal.SIGKILL else 1)

    def run_cell(self, cell: dict, client: Any, kernel: subprocess.Popen) -> bool:
        code = GPUS_MAGIC.sub('', ''.join(cell['source']))
        request = client.execute(code, allow_stdin=False, stop_on_error=False)
        self.chars = 0
        while True:
            message = self.receive(client.get_iopub_msg, request, kernel)
            kind, content = message['msg_type'], message['content']
            if kind == 'status' and content['execution_state'] == 'idle':
                reply = self.receive(client.get_shell_msg, request, kernel)
                return reply['content']['status'] == 'ok'
            if kind == 'execute_input' and code.strip():
                cell['execution_count'] = content['execution_count']
            elif kind == 'stream':
                (sys.stdout if content['name'] == 'stdout' else sys.stderr).write(content['text'])
            elif kind == 'error':
                print(COLOR.sub('', '\n'.join(content['traceback'])), file=sys.stderr)
            self.store(cell['outputs'], kind, content)

    def run_cells(self, client: Any, kernel: subprocess.Popen) -> None:
        # The kernel is in this process group, and gets the same signals.
        for each in (signal.SIGINT, signal.SIGTERM):
            signal.signal(each, lambda number, _: setattr(self, 'stop_signal', number))
        cells = [cell for cell in self.notebook['cells'] if cell['cell_type'] == 'code']
        for cell in cells:
            cell.update(outputs=[], execution_count=None)
        try:
            for number, cell in enumerate(cells, 1):
                tags = cell.get('metadata', {}).get('tags', ())
                is_ok = 'skip-execution' in tags or self.run_cell(cell, client, kernel)
                if self.stop_signal:
                    sys.exit(128 + self.stop_signal)
                if not is_ok and 'raises-exception' not in tags:
                    sys.exit(f'Code cell {number} of {len(cells)} failed.')
                if time.monotonic() - self.saved_at > SAVE_EVERY_S:
                    self.save()
        finally:
            self.save()
            print(f'Wrote {self.target}', file=sys.stderr)


def main(source: str, target: str, parameters: str) -> None:
    from jupyter_client.blocking.client import BlockingKernelClient

    source = os.path.abspath(source)
    run = Run(source, target)
    if json.loads(parameters):
        inject(run.notebook, json.loads(parameters))
    for path in (os.path.dirname(run.target), *filter(os.path.exists, [run.target])):
        if not os.access(path, os.W_OK):
            sys.exit(f'{path} cannot be written. Name another file with --output.')
    # Unix sockets in a private directory keep other users away. Their paths must be short.
    with tempfile.TemporaryDirectory(dir='/tmp' if os.access('/tmp', os.W_OK) else None) as folder:
        file = f'{folder}/kernel.json'
        client: Any = BlockingKernelClient(transport='ipc', ip=f'{folder}/s', connection_file=file)
        client.write_connection_file()
        # The kernel copies its file descriptors to the notebook, and would print all twice.
        kernel = subprocess.Popen(
            [sys.executable, '-m', 'ipykernel_launcher', '-f', file], cwd=os.path.dirname(source),
            env={**os.environ, 'JPY_SESSION_NAME': source, 'JPY_PARENT_PID': str(os.getpid())},
            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        try:
            # Without a limit on unread messages, ZeroMQ drops no output.
            client.context.rcvhwm = 0
            client.start_channels(hb=False, stdin=False)
            run.receive(client.get_shell_msg, client.kernel_info(), kernel)
            client.wait_for_ready(START_S)
            client.execute(f'exec({NBOS_MODULE!r}, {{}})', silent=True)
            run.run_cells(client, kernel)
        finally:
            # An orderly exit flushes the files that the notebook has left open.
            client.shutdown()
            with contextlib.suppress(subprocess.TimeoutExpired):
                kernel.wait(10)
            kernel.kill()
            client.stop_channels()


if __name__ == '__main__':
    try:
        main(*sys.argv[1:])
    except OSError as error:
        sys.exit(f'{error.filename}: {error.strerror}' if error.filename else str(error))
    except KeyboardInterrupt:
        sys.exit(130)
