"""Two real kernels with the helper inside: cells run on one, their records go to the other.

Run by the interpreter whose ipykernel is under test: `python3 kernel_pair.py SCENARIO…` prints
each scenario with what it gave. A scenario is blocks of a command, its code, `----` and the output:

  cell [silent] [guest] [unloadable] [stdin=TEXT] [interrupt=SECONDS] [accepted=none|pins]
                    runs on the executor; its record is applied on the standby. Without `accepted`,
                    the user has accepted all losses, so notes report them and the cell runs
  lost              runs on the executor; its record is not applied
  check             runs on the standby, leaves no trace there
  look              the same on the executor
  collect           what changed between cells, applied; prints the names in it
  verify [temporary]
                    the executor compares the copies of the standby, or of a new process in a
                    sandbox; prints the pins that result, and the names that were skipped
  outside           runs in this program, in the kernels' directory, as an editor or a shell would
  wake [PYTHON]     a new process loads the table and becomes the executor; loads may fail from now
  swap              the standby becomes the executor
  again [unloadable]
                    the standby's process is started again, from the table of units
  reset             the standby is brought from whatever it has to that table
  status WORD…      these fields of nbos_status of the executor
  recorded          adds its lines as set-up calls of release 0.6.0; `<a>` stands for an import
  quota BYTES       of the executor's state
  wait SECONDS
"""

import base64
import contextvars
import contextlib
import glob
import hashlib
import hmac
import json
import os
import pickle
import queue
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time

from jupyter_client.manager import KernelManager

HELPER = os.path.join(os.path.dirname(__file__), '..', '..', '..', 'live', 'helper')
CACHE = os.path.abspath(os.path.join(HELPER, '..', '..', 'dist', 'test', 'compiled-helper'))
KEY = '07' * 32
LIMIT_S = 120
OUTSIDE = """
import os, shutil
def write(path, text):
    os.makedirs(os.path.dirname(path) or '.', exist_ok=True)
    # Python takes its compiled copy of a module for current while the time and size are the same.
    later = os.path.getmtime(path) + 2 if os.path.exists(path) else None
    with open(path, 'w') as file:
        file.write(text)
    if later:
        os.utime(path, (later, later))
"""


def injection(folder):
    """What an agent runs to put the helper in, with the package as a file of `folder`."""
    texts = {}
    for path in glob.glob(os.path.join(HELPER, 'nbos_helper', '**', '*.py'), recursive=True):
        name = os.path.relpath(path, HELPER)[:-len('.py')].replace(os.sep, '.')
        with open(path, encoding='utf-8') as file:
            texts[name.replace('.__init__', '')] = file.read()
    source = os.path.join(folder, 'helper.json')
    with open(source, 'w') as file:
        json.dump(texts, file)
    with open(os.path.join(HELPER, 'load.py')) as file:
        loader = file.read() + '\nload(**given)'
    os.makedirs(CACHE, exist_ok=True)
    digest = hashlib.sha256(json.dumps(texts, sort_keys=True).encode()).hexdigest()
    given = {'source': source, 'digest': digest, 'cache': CACHE}
    return 'exec(%r, {"given": %r})' % (loader, given)


def inline_blob(content):
    digest = hashlib.sha256(content).hexdigest()
    return {'hash': digest, 'bytes': len(content), 'inline': base64.b64encode(content).decode(),
            'mac': hmac.new(bytes.fromhex(KEY), digest.encode(), 'sha256').hexdigest()}


class Kernel:
    """One ipykernel with the helper in it."""

    def __init__(self, home, blobs, work, python=None):
        self.home = home
        self.directory = os.path.join(home, 'k')
        self.blobs = blobs
        self.work = work
        os.makedirs(self.directory)
        env = dict(os.environ, PYTHONHASHSEED='7',  IPYTHONDIR=os.path.join(home, 'ipython'))
        self.manager = KernelManager(kernel_name='python3', transport='ipc',
                                     ip=os.path.join(home, 'z'))
        self.manager.kernel_spec_manager.ensure_native_kernel = True
        if python:
            self.manager.kernel_spec.argv[0] = python
        self.manager.start_kernel(env=env, cwd=work)
        self.client = self.manager.client()
        self.client.start_channels()

    def ready(self, is_temporary=False):
        """Waits until it answers, then puts the helper in."""
        self.client.wait_for_ready(timeout=LIMIT_S)
        reply = self.execute(injection(self.home), silent=True, store_history=False)[0]
        assert reply['status'] == 'ok', '\n'.join(reply['traceback'])
        self.setup = self.set_up(is_temporary=is_temporary)
        return self

    def set_up(self, quota_bytes=0, is_temporary=False):
        return self.ask('nbos_setup_request', {
            'key': KEY, 'directory': self.directory, 'blobs': self.blobs, 'cwd': self.work,
            'env': {}, 'hashSeed': 7, 'quotaBytes': quota_bytes, 'excluded': [],
            'isTemporary': is_temporary,
        })

    def ask(self, kind, content, channel='shell'):
        """The answer of one of the helper's handlers."""
        message = self.client.session.msg(kind, content)
        getattr(self.client, channel + '_channel').send(message)
        answer = self.answer(message, channel)
        if answer['status'] != 'ok':
            raise RuntimeError('%s: %s: %s' % (kind, answer['ename'], answer['evalue']))
        return answer

    def answer(self, message, channel):
        receive = getattr(self.client, 'get_%s_msg' % channel)
        while True:
            reply = receive(timeout=LIMIT_S)
            if reply['parent_header'].get('msg_id') == message['header']['msg_id']:
                return reply['content']

    def execute(self, code, nbos=None, stdin=None, **options):
        """(content of the reply, iopub messages) of one execute_request."""
        content = {'code': code, 'silent': False, 'store_history': True, 'user_expressions': {},
                   'allow_stdin': stdin is not None, 'stop_on_error': False}
        content.update(options)
        message = self.client.session.msg('execute_request', content)
        if nbos is not None:
            message['metadata'] = {'nbos': nbos, 'cellId': 'a'}
        self.client.shell_channel.send(message)
        shown = []
        while True:
            if stdin is not None:
                with contextlib.suppress(queue.Empty):
                    self.client.get_stdin_msg(timeout=0.01)
                    self.client.input(stdin)
            try:
                output = self.client.get_iopub_msg(timeout=0.2)
            except queue.Empty:
                assert self.manager.is_alive(), 'the kernel died in: ' + code
                continue
            if output['parent_header'].get('msg_id') != message['header']['msg_id']:
                continue
            shown.append(output)
            if output['content'].get('execution_state') == 'idle':
                break
        reply = self.answer(message, 'shell')
        # One of small size comes with the reply; here all are files.
        text = reply.pop('nbos_record', None)
        if text is not None:
            with open(os.path.join(self.directory, 'spool', nbos['record'] + '.json'), 'w') as file:
                os.chmod(file.name, 0o600)
                file.write(text)
        return reply, shown

    def record(self, name):
        """A spooled record; its blob files go to the blob directory, as an agent moves them."""
        spool = os.path.join(self.directory, 'spool')
        with open(os.path.join(spool, name + '.json')) as file:
            record = json.load(file)
        os.unlink(os.path.join(spool, name + '.json'))
        for file in os.listdir(spool):
            assert not file.endswith('.part'), file
            if file.endswith('.json'):
                continue
            os.rename(os.path.join(spool, file), os.path.join(self.blobs, file))
        if record.get('error'):
            raise RuntimeError('record: ' + record['error'])
        return record

    def stop(self):
        self.client.stop_channels()
        self.manager.shutdown_kernel(now=True)


class Pair:
    """An executor and a standby."""

    def __init__(self):
        self.home = tempfile.mkdtemp(prefix='nbos-pair-')
        blobs = os.path.join(self.home, 'blobs')
        work = os.path.join(self.home, 'work')
        os.makedirs(blobs)
        os.makedirs(work)
        self.blobs, self.work = blobs, work
        # unit id -> unit, as the log has it.
        self.table = {}
        self.python = None
        self.kernels = [self.start('a'), self.start('b')]
        for kernel in self.kernels:
            kernel.ready()
        self.count = 0
        self.cells = 0
        self.saved = []
        self.may_fail = False

    def start(self, name):
        folder = os.path.join(self.home, name)
        os.makedirs(folder)
        return Kernel(folder, self.blobs, self.work, self.python)

    def run(self, command, code):
        word, *rest = command.split(' ')
        executor, standby = self.kernels
        if word in ('cell', 'lost'):
            return self.cell(code, rest, word == 'cell')
        if word in ('check', 'look'):
            kernel = standby if word == 'check' else executor
            reply, shown = kernel.execute(code, silent=False, store_history=False)
            return text_of(reply, shown)
        if word == 'collect':
            return self.collect()
        if word == 'verify':
            return self.verify_in_sandbox() if 'temporary' in rest else self.verify(standby)
        if word == 'outside':
            return subprocess.run([sys.executable, '-c', OUTSIDE + code], cwd=self.work, check=True,
                                  stdout=subprocess.PIPE, text=True).stdout.rstrip()
        if word == 'wake':
            self.may_fail, self.python = True, next(iter(rest), None)
            self.restore(in_new_process=True)
            self.kernels.reverse()
            return ''
        if word == 'swap':
            self.kernels.reverse()
            return ''
        if word == 'status':
            status = executor.ask('nbos_status_request', {}, 'control')
            text = '\n'.join('%s %s' % (field, json.dumps(status[field])) for field in rest)
            return re.sub(r'process \d+', 'process N', text)
        if word in ('again', 'reset'):
            return self.restore(word == 'again', 'unloadable' in rest)
        if word == 'recorded':
            return self.put_calls(code.split('\n'))
        if word == 'quota':
            executor.set_up(int(rest[0]))
            return ''
        if word == 'wait':
            time.sleep(float(rest[0]))
            return ''
        raise ValueError('unknown command: ' + command)

    def cell(self, code, words, shipped):
        silent = 'silent' in words
        self.cells += 1
        if not silent:
            self.count += 1
        options = dict(word.split('=') for word in words if '=' in word)
        nbos = {'record': 'c%d' % self.cells, 'count': self.count}
        if 'guest' in words:
            nbos['guest'] = True
        accepted = options.get('accepted', 'all')
        nbos['losses'] = {} if accepted == 'none' else {'accepted': accepted}
        if 'interrupt' in options:
            seconds = float(options['interrupt'])
            # Free-threaded Python would give the timer this thread's context, with its event loop.
            interrupt = self.kernels[0].manager.interrupt_kernel
            threading.Timer(seconds, contextvars.Context().run, [interrupt]).start()
        reply, shown = self.kernels[0].execute(
            code, nbos, options.get('stdin'), silent=silent, store_history=not silent)
        for output in shown:
            if output['msg_type'] == 'nbos_saved':
                self.apply(self.kernels[0].record(output['content']['record'])['delta'])
        delta = self.kernels[0].record(nbos['record'])['delta']
        if shipped:
            self.apply(delta, 'unloadable' in words)
        if code.startswith('%%time'):
            # An old IPython shows the error of a timed cell, but replies that the cell succeeded.
            errors = [each['content'] for each in shown if each['msg_type'] == 'error']
            reply = {**errors[0], 'status': 'error'} if errors else reply
        return text_of(reply, shown)

    def put_calls(self, lines):
        texts = [re.sub(r'<([\w.]+)>', r"__import__('importlib').import_module('\1')", line)
                 for line in lines]
        blob = inline_blob(pickle.dumps(list(enumerate(texts, 1))))
        self.table['ambient:set-up'] = {'id': 'ambient:set-up', 'version': 1, 'kind': 'ambient',
                                        'names': [], 'skeleton': blob, 'buffers': []}
        return ''

    def collect(self):
        name = self.kernels[0].ask('nbos_collect_request', {})['record']
        if name is None:
            return 'nothing'
        delta = self.kernels[0].record(name)['delta']
        self.apply(delta)
        # The unit of losses changes with the pins, which `status` shows.
        names = [name for unit in delta['units'] for name in unit['names'] or [unit['id']]
                 if name != 'ambient:losses']
        return ' '.join(sorted(names) + ['-' + unit for unit in delta['dropped']])

    def verify(self, other):
        executor, skipped = self.kernels[0], []
        self.collect()
        left = {id: unit['version'] for id, unit in self.table.items()
                if unit['kind'] in ('names', 'modules') or id == 'ambient:own-modules'}
        while left:
            copies = other.ask('nbos_describe_request', {'ids': [*left], 'units': []})['copies']
            compared = executor.ask('nbos_compare_request', {'copies': copies, 'versions': left})
            assert compared['outcomes']
            skipped += [name for id, outcome in compared['outcomes'].items() if outcome == 'skipped'
                        for name in self.table[id]['names']]
            left = {id: version for id, version in left.items() if id not in compared['outcomes']}
        self.collect()
        pins = executor.ask('nbos_status_request', {})['pinned']
        return '\n'.join(pins + ['skipped ' + ' '.join(sorted(skipped))] * bool(skipped))

    def verify_in_sandbox(self):
        other = self.start('temporary')
        try:
            update = {'reset': True, 'units': list(self.table.values()), 'dropped': []}
            other.ready(is_temporary=True).ask('nbos_apply_request', dict(update, count=self.count))
            return self.verify(other)
        finally:
            other.stop()
            shutil.rmtree(other.home)

    def restore(self, in_new_process, may_fail=False):
        if in_new_process:
            self.kernels[1].stop()
            shutil.rmtree(self.kernels[1].home)
            self.kernels[1] = self.start(os.path.basename(self.kernels[1].home)).ready()
        self.bring_up({'reset': True, 'units': list(self.table.values()), 'dropped': []}, may_fail)
        return ''

    def apply(self, delta, may_fail=False):
        for unit in delta['units']:
            known = self.table.get(unit['id'])
            assert known is None or unit['version'] > known['version'], unit['id']
            self.table[unit['id']] = unit
        for unit in delta['dropped']:
            self.table.pop(unit, None)
        self.bring_up({'reset': False, 'units': delta['units'], 'dropped': delta['dropped']},
                      may_fail)

    def bring_up(self, update, may_fail=False):
        result = self.kernels[1].ask('nbos_apply_request', dict(update, count=self.count))
        assert may_fail or self.may_fail or result['failed'] == [], result['failed']
        if result.get('outdated'):
            self.restore(in_new_process=True)

    def stop(self):
        for kernel in self.kernels:
            kernel.stop()
        shutil.rmtree(self.home, ignore_errors=True)


def text_of(reply, shown):
    """What a reader of the notebook sees: output, then the error's name."""
    text = ''
    for output in shown:
        content = output['content']
        if output['msg_type'] == 'stream':
            text += content['text']
        elif output['msg_type'] == 'execute_result':
            text += '[%d] %s\n' % (content['execution_count'], content['data']['text/plain'])
    if reply['status'] == 'error':
        # What a syntax error says depends on the version of Python.
        says = '' if reply['ename'] == 'SyntaxError' else ': ' + reply['evalue']
        text += (reply['ename'] + says).rstrip(': ')
    text = re.sub(r'^(CPU times|Wall time).*\n', '', text, flags=re.M)
    text = re.sub(r'(process|kill) \d+', r'\1 N', text)
    # Earlier versions of pickle have their own words for this error.
    text = re.sub(r"Can't get attribute ('\w+') on <module ('\w+') from '[^']*'>",
                  r'module \2 has no attribute \1', text)
    # A blank line ends a block of a scenario.
    return re.sub(r'\n\s*\n', '\n', text).rstrip('\n')


def run_scenario(path):
    """The scenario's text with the outputs it gave."""
    with open(path) as file:
        blocks = file.read().strip().split('\n\n')
    pair = Pair()
    done = []
    try:
        for block in blocks:
            if all(line.startswith('#') for line in block.split('\n')):
                done.append(block)
                continue
            head = re.split(r'\n----(?:\n|$)', block)[0]
            command, _, code = head.partition('\n')
            output = pair.run(command, code).replace(os.path.realpath(pair.home), 'HOME')
            done.append((head + '\n----\n' + (output or 'nothing')).rstrip())
    finally:
        pair.stop()
    return '\n\n'.join(done) + '\n'


if __name__ == '__main__':
    for scenario in sys.argv[1:]:
        sys.stdout.write(run_scenario(scenario))
