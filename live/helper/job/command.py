"""The one cell of a job: runs a command and relays its input, output and signals.

The gateway sends this text in the cell's metadata and calls `run`.
"""

from __future__ import annotations

import base64
import contextlib
import fcntl
import json
import os
import pwd
import re
import select
import shutil
import signal
import struct
import subprocess
import sys
import termios
import threading
import time
from typing import Any

CHUNK_BYTES = 65536
# Pause after each read. It joins small writes, and limits a stream to 16 MB a second.
PAUSE_S = 0.004
# Input is refused while the command has this much left to read.
PENDING_BYTES = 1 << 20
# Most reads after the command has exited: a daemon that it started may write for ever.
LAST_READS = 64
# Without the gateway's order to start, the cell frees its GPUs after this many seconds.
ORDER_S = 60
THREAD_VARIABLES = ('OMP_NUM_THREADS', 'MKL_NUM_THREADS', 'OPENBLAS_NUM_THREADS')
# ipykernel sets these for the output area of a notebook.
NOTEBOOK_VARIABLES = ('TERM', 'CLICOLOR', 'CLICOLOR_FORCE', 'FORCE_COLOR', 'PAGER', 'GIT_PAGER')
# The job's own account, Python environment and GPUs decide these, and not the submitting shell.
OWN_VARIABLES = re.compile('HOME|USER|LOGNAME|VIRTUAL_ENV|PYTHON(HOME|USERBASE)|CONDA_PREFIX'
                           '|XDG_RUNTIME_DIR|CUDA_DEVICE_ORDER|NVIDIA_.*|TMUX.*')
# Places of a machine's caches, certificates and tools, which a container or another host may lack.
PLACE_VARIABLES = re.compile('TMPDIR|SHELL|PIP_(CERT|CONFIG_FILE)|(XDG|SSL|JUPYTER)_.*|.*_CA_BUNDLE'
                             '|(HF|TORCH|KERAS|CUDA|JAVA|R)_HOME|(HF_.*|TRANSFORMERS)_CACHE')


def inherited(shell: dict[str, str], own: dict[str, str]) -> dict[str, str]:
    """What a job with the variables `own` takes from the shell that has submitted it."""
    def is_elsewhere(path: str) -> bool:
        return (os.path.isabs(path) and ':' not in path and not os.path.exists(path)
                and not os.access(os.path.dirname(path), os.W_OK))

    env = {name: value for name, value in shell.items()
           if name not in NOTEBOOK_VARIABLES and not OWN_VARIABLES.fullmatch(name)
           and not (PLACE_VARIABLES.fullmatch(name) and is_elsewhere(value))}
    # The job's own programs come first, so that `python` is that of its environment.
    for name, first, second in [('PATH', own, env), ('PYTHONPATH', env, own),
                                ('LD_LIBRARY_PATH', env, own)]:
        if env.get(name) and own.get(name):
            env[name] = ':'.join(dict.fromkeys(f'{first[name]}:{second[name]}'.split(':')))
    return env


def environment_of(job: dict, order: dict) -> dict:
    env = {name: value for name, value in os.environ.items() if name not in NOTEBOOK_VARIABLES}
    env.update(inherited(order.get('shellEnv', {}), env))
    if 'inline' in env.get('MPLBACKEND', ''):
        del env['MPLBACKEND']
    if order.get('threads'):
        env.update(dict.fromkeys(THREAD_VARIABLES, str(order['threads'])))
    return {'PYTHONUNBUFFERED': '1', **env, **job['env'], **order['env'], 'PWD': job['cwd']}


def words_of(job: dict) -> list:
    if job['kind'] == 'notebook':
        parameters = json.dumps(job['parameters'])
        return [sys.executable, '-c', job['notebookProgram'], *job['command'], parameters]
    if job['toolProgram']:
        return [sys.executable, '-c', job['toolProgram'], job['toolProgram'], *job['command']]
    if job['kind'] == 'command':
        return job['command']
    shells = [os.environ.get('SHELL', ''), 'bash']
    with contextlib.suppress(KeyError):
        shells.insert(0, pwd.getpwuid(os.getuid()).pw_shell)
    usable = (each for each in shells if not each.endswith(('nologin', 'false')))
    return [next(filter(shutil.which, usable), '/bin/sh')]


def load(program: str) -> dict:
    module: dict = {}
    exec(program, module)
    return module


class Command:
    def __init__(self, kernel: Any, job: dict) -> None:
        self.kernel = kernel
        self.request = kernel.get_parent()
        self.job = job
        self.terminal = job.get('terminal')
        program = job['shellProgram']
        self.shell: Any = load(program)['Shell'](job) if program else None
        self.activity: dict | None = None
        self.is_hung_up = False
        self.is_stopped = False
        self.sent = 0
        self.last_output = b''
        self.child: Any = None
        self.early_signal = 0
        self.order: dict = {}
        self.is_ordered = threading.Event()
        self.streams: dict[int, str] = {}
        self.stdin = -1
        # The lock guards `pending`, which the kernel's control thread fills.
        self.lock = threading.Lock()
        self.pending = bytearray()
        self.received = 0
        self.has_input_ended = not job['stdin']
        self.woken, self.waker = os.pipe()
        self.cleanup = contextlib.ExitStack()

    def publish(self, name: str, data: bytes, **metadata: object) -> None:
        """Outputs are numbered, so that a restarted gateway logs each of them once."""
        try:
            text, buffers = data.decode(), None
        except UnicodeDecodeError:
            # The log takes the bytes. The text is only a preview for the dashboard.
            text, buffers = data[-1024:].decode(errors='replace'), [data]
        self.kernel.session.send(
            self.kernel.iopub_socket, 'stream', {'name': name, 'text': text}, self.request,
            metadata={'nbos_job': self.sent, **metadata}, buffers=buffers)
        self.sent += 1
        self.last_output = (self.last_output + data)[-CHUNK_BYTES:]

    def await_order(self) -> bool:
        """The gateway stores a start before it orders it, so that no command runs twice."""
        for _ in range(ORDER_S):
            self.kernel.session.send(
                self.kernel.iopub_socket, 'stream', {'name': 'stdout', 'text': ''}, self.request,
                metadata={'nbos_job_ready': True})
            if self.is_ordered.wait(1) or self.early_signal:
                break
        return self.is_ordered.is_set()

    def start(self) -> None:
        if self.terminal:
            self.stdin, stdin = os.openpty()
            stdout = stderr = stdin
            self.streams = {self.stdin: 'stdout'}
            self.resize(self.terminal)
        else:
            (stdin, self.stdin), (out, stdout), (err, stderr) = os.pipe(), os.pipe(), os.pipe()
            self.streams = {out: 'stdout', err: 'stderr'}
        os.set_blocking(self.stdin, False)
        words = words_of(self.job)
        if server := self.job['extensionServer']:
            prepare = load(server['sources']['prepare.py'])
            words = prepare['command_for'](server, self.cleanup.enter_context(prepare['folder']()))
        env = environment_of(self.job, self.order)
        if self.shell and self.job['isLogin']:
            words = self.shell.log_in(shutil.which(words[0]) or words[0], env)
        self.child = subprocess.Popen(
            words, stdin=stdin, stdout=stdout, stderr=stderr, cwd=self.job['cwd'], env=env,
            start_new_session=True,
            preexec_fn=(lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0)) if self.terminal else None)
        for each in {stdin, stdout, stderr}:
            os.close(each)
        if self.early_signal:
            self.send_signal(self.early_signal)
        threading.Thread(target=self.await_exit, daemon=True).start()

    def await_exit(self) -> None:
        self.child.wait()
        os.write(self.waker, b'.')

    def resize(self, size: dict) -> None:
        packed = struct.pack('HHHH', size['rows'], size['columns'], 0, 0)
        self.terminal = size
        if self.stdin >= 0:
            fcntl.ioctl(self.stdin, termios.TIOCSWINSZ, packed)

    def send_signal(self, number: int) -> None:
        if self.child is None:
            self.early_signal = number
            return
        # The id of a shell that has ended long ago may belong to another process by now.
        if self.child.returncode is not None and self.job['outlivesShell']:
            return
        # An interactive shell ignores SIGINT and SIGTERM. Its user's Ctrl-C arrives as input.
        with contextlib.suppress(OSError):
            os.killpg(self.child.pid, signal.SIGHUP if self.terminal else number)

    def stop(self, number: int) -> None:
        """Ends the job. That includes the programs which a shell has left behind."""
        self.is_stopped = True
        self.send_signal(number)

    async def handle_control(self, stream: Any, ident: Any, request: dict) -> None:
        content = request['content']
        if 'start' in content:
            self.order = content['start']
            self.is_ordered.set()
        if content.get('onlyShell'):
            self.is_hung_up = True
            self.send_signal(signal.SIGHUP)
        elif content.get('terminate'):
            self.stop(signal.SIGTERM)
        if self.terminal and content.get('interrupt'):
            with contextlib.suppress(OSError):
                os.killpg(os.tcgetpgrp(self.stdin), signal.SIGINT)
        if self.terminal and 'size' in content:
            self.resize(content['size'])
        reply = {
            'status': 'ok', 'taken': self.take_input(content), 'awaitsOrder': not self.order,
            'activity': self.activity}
        os.write(self.waker, b'.')
        self.kernel.session.send(stream, 'nbos_job_reply', reply, request, ident=ident)

    def take_input(self, content: dict) -> bool:
        with self.lock:
            known = self.received - content.get('offset', self.received)
            data = base64.b64decode(content.get('data', ''))[known:]
            if self.has_input_ended:
                return True
            if known < 0 or (data and len(self.pending) >= PENDING_BYTES):
                return False
            self.pending += data
            self.received += len(data)
            self.has_input_ended = bool(content.get('end'))
            return True

    def write_input(self) -> None:
        with self.lock:
            try:
                if self.pending:
                    del self.pending[:os.write(self.stdin, self.pending)]
            except BlockingIOError:
                pass
            except OSError:
                self.pending.clear()
                self.has_input_ended = True
            if self.has_input_ended and not self.pending and self.stdin >= 0 and not self.terminal:
                os.close(self.stdin)
                self.stdin = -1

    def read_output(self, timeout_s: float) -> bool:
        writers = [self.stdin] if self.pending else []
        ready, _, _ = select.select([self.woken, *self.streams], writers, [], timeout_s)
        for each in ready:
            try:
                data = os.read(each, CHUNK_BYTES)
            except BlockingIOError:
                continue
            except OSError:
                # Linux reports the end of a terminal as EIO.
                data = b''
            if not data:
                del self.streams[each]
            elif each != self.woken:
                self.publish(self.streams[each], data)
                time.sleep(PAUSE_S)
        return bool(ready)

    def report_activity(self) -> None:
        found = self.shell.sample(self.child.pid)
        has_shell = self.child.returncode is None and not self.is_hung_up
        activity = found and {**found, 'hasShell': has_shell}
        if activity != self.activity:
            self.activity = activity
            self.publish('stdout', b'', nbos_job_activity=activity)

    def await_programs(self) -> None:
        """Keeps the job alive for the programs that the shell has left behind."""
        # One sample can miss a program that is just becoming a daemon.
        empty_samples = 0
        while empty_samples < 2 and not self.is_stopped:
            if empty_samples or self.shell.is_due():
                self.report_activity()
                is_empty = not (self.activity and self.activity['programs'])
                empty_samples = empty_samples + 1 if is_empty else 0
            self.write_input()
            self.read_output(0.2)

    def relay(self) -> int:
        """Returns the exit code, or minus the number of the signal that ended the command."""
        while self.child.returncode is None:
            self.write_input()
            # The timeout lets Python handle a signal that another thread has received.
            self.read_output(0.5)
            if self.shell and self.shell.is_due():
                self.report_activity()
        # A filter such as `exec > >(tee log)` may still be writing.
        for _ in range(LAST_READS):
            if not self.streams or not self.read_output(0.2):
                break
        if self.shell:
            self.shell.close()
            if self.shell.outlives_shell:
                self.report_activity()
                self.await_programs()
                return self.child.returncode
        self.send_signal(signal.SIGKILL)
        return self.child.returncode


def result_of(command: Command) -> dict:
    if not command.await_order():
        return {'code': 125, 'reason': 'the order to start did not arrive', 'hasBegun': False}
    module = load(command.job['memoryProgram'])
    memory = module['MemoryWatch'](command.order['memoryMb'], command.order['hostMb'])
    began = time.monotonic()
    try:
        command.start()
    except OSError as error:
        code = 127 if isinstance(error, FileNotFoundError) else 126
        return {'code': code, 'reason': f'{error.filename or "the command"}: {error.strerror}'}
    # An empty first output shows that the log is that of a command which has run.
    command.publish('stdout', b'')
    with memory.watching(is_server=bool(command.job['extensionServer'])):
        code, reason = command.relay(), ''
    ran_ms = round(1000 * (time.monotonic() - began))
    limits = getattr(command.kernel, 'nbos_limits', None)
    error = command.last_output.decode(errors='replace') if code else None
    for note in limits.notes(error) if limits else ():
        command.publish('stderr', f'NotebookOS: {note}\n'.encode(), nbos_note='limit')
    if code < 0:
        code, reason = 128 - code, f'ended by signal {-code} ({signal.strsignal(-code)})'
    shortage = memory.explain(code)
    return {
        'code': code, 'reason': shortage or reason, 'isOutOfMemory': bool(shortage),
        'ranMs': ran_ms}


def run(shell: Any, job: dict) -> None:
    command = Command(shell.kernel, job)
    signal.signal(signal.SIGINT, lambda number, _: command.stop(number))
    shell.kernel.control_handlers['nbos_job_request'] = command.handle_control
    with command.cleanup:
        result = result_of(command)
    # A host with a full disk cannot store the reply, but still passes outputs on.
    if result.get('hasBegun', True):
        command.publish('stdout', b'', nbos_job_result={**result, 'outputs': command.sent})
    # The reply is stored in the kernel's log, so the result outlasts the gateway.
    shell.payload_manager.write_payload({'source': 'nbos_job', **result, 'outputs': command.sent})
