"""What the helper's handlers answer, on one real kernel: prints one JSON object name → seen."""

import base64
import json
import os
import pickle
import shutil
import sys
import tempfile
import threading
import time

from kernel_pair import Kernel, inline_blob, text_of

DISPLAYS = 500
PARTS_OF_PYTHON = (
    'wsgiref.simple_server wsgiref.validate xmlrpc.server unittest.mock mailbox imaplib ftplib'
    ' poplib smtplib plistlib netrc sched shelve dbm.dumb filecmp fileinput tabnanny trace'
    ' symtable pyclbr modulefinder zipapp colorsys wave statistics graphlib')


def setup_answer(kernel):
    return {'fields': sorted(kernel.setup), 'python': kernel.setup['python'],
            'packages': 'ipykernel' in kernel.setup['packages']}


def unseen(kernel):
    """Nothing of ours in the namespace, the history, the modules or the count."""
    code = ('import sys; print(sorted(n for n in list(globals()) if "nbos" in n.lower()),'
            ' In[:1], get_ipython().execution_count,'
            ' [m for m in sys.modules if "nbos" in m.lower()])')
    return text_of(*kernel.execute(code, store_history=False))


def in_cell(kernel, code, ask):
    """Runs `ask` while a cell runs, which ends after that; what the cell printed."""
    begun, done = (os.path.join(kernel.directory, name) for name in ('begun', 'done'))

    def ask_meanwhile():
        while not os.path.exists(begun):
            time.sleep(0.01)
        ask()
        open(done, 'w').close()

    asking = threading.Thread(target=ask_meanwhile, daemon=True)
    asking.start()
    code += ('\nimport os, time; open(%r, "w").close()\n'
             'for _ in range(3000):\n    if os.path.exists(%r): break\n    time.sleep(0.01)\n'
             'print(os.path.exists(%r))' % (begun, done, done))
    shown = text_of(*kernel.execute(code, {'record': 'in-cell', 'count': 1}))
    asking.join()
    kernel.record('in-cell')
    os.unlink(begun)
    os.unlink(done)
    return shown


def answers_in_cell(kernel):
    """Status and ping on control, while a cell runs: it ends when they have been answered."""
    answered = []

    def ask():
        answered.append(sorted(kernel.ask('nbos_status_request', {}, 'control')))
        kernel.ask('nbos_ping_request', {}, 'control')

    shown = in_cell(kernel, '', ask)
    return [[*answered, shown]]


def loaded_in_cell(kernel):
    """What a cell has loaded, not by its text, is told while it runs, and once."""
    told = []

    def ask():
        for _ in range(2):
            name = kernel.ask('nbos_loaded_request', {}, 'control')['record']
            delta = name and kernel.record(name)['delta']
            told.append(delta and [unit['id'] for unit in delta['units']])

    in_cell(kernel, 'for name in %r.split(): __import__(name)' % PARTS_OF_PYTHON, ask)
    return told


def whole_before_reply(kernel):
    """The record and its blobs are there when the reply is; none is half written."""
    kernel.execute('big = bytearray(3 << 20); small = 1', {'record': 'whole', 'count': 2})
    spool = os.path.join(kernel.directory, 'spool')
    names = os.listdir(spool)
    modes = {oct(os.stat(os.path.join(spool, name)).st_mode & 0o777) for name in names}
    record = kernel.record('whole')
    outside = [blob for unit in record['delta']['units']
               for blob in [unit['skeleton']] + unit['buffers'] if 'inline' not in blob]
    return {'modes': sorted(modes), 'outside': [blob['bytes'] for blob in outside],
            'there': all(os.path.exists(os.path.join(kernel.blobs, b['hash'])) for b in outside)}


def own_failures(kernel):
    """A failure of the helper is in the record; the cell has its own result."""
    code = ('import gc\n'
            'state = [o for o in gc.get_objects() if type(o).__name__ == "HelperState"][0]\n'
            'program = state.kernel.do_execute.__globals__["add_record"].__globals__\n'
            'kept = program["capture"]\n'
            'program["capture"] = lambda *rest: 1 / 0\n'
            '"result"')
    reply, shown = kernel.execute(code, {'record': 'failed', 'count': 3})
    with open(os.path.join(kernel.directory, 'spool', 'failed.json')) as file:
        record = json.load(file)
    os.unlink(file.name)
    kernel.execute('program["capture"] = kept; del state, program, kept', {'record': 'again'},
                   silent=True, store_history=False)
    delta = kernel.record('again')['delta']
    sent = [name for unit in delta['units'] for name in unit['names']]
    return [reply['status'], text_of(reply, shown), record['delta'], record['error'],
            'small' in sent, len(delta['dropped']) > 0]


# So much that its record does not fit into the reply.
LARGE = 'import os; w1, w2 = os.urandom(40000), os.urandom(40000)\n'


def no_room(kernel):
    """A record that cannot be written to the spool travels in the reply."""
    blocker = os.path.join(kernel.directory, 'spool', 'blocked.json.part')
    os.mkdir(blocker)
    reply, shown = kernel.execute(LARGE + '1 + 1', {'record': 'blocked', 'count': 4})
    os.rmdir(blocker)
    return [text_of(reply, shown), 'w1' in names_in(kernel.record('blocked'))]


def spooled_blobs(kernel):
    names = os.listdir(os.path.join(kernel.directory, 'spool'))
    return [name for name in names if not name.endswith('.json')]


def names_in(record):
    return [name for unit in record['delta']['units'] for name in unit['names']]


# Makes the helper's writes of more than a megabyte fail, as under a quota that statvfs hides.
QUOTA = """def _set_quota(is_on):
    import errno, gc
    blobs = next(each for each in gc.get_objects() if type(each) is dict
                 and each.get('__name__') == 'nbos_helper.buffers.blobs')
    append = blobs.setdefault('real_append', blobs['append'])
    def limited(file, view):
        append(file, view)
        if file.tell() > 1 << 20: raise OSError(errno.EDQUOT, 'Disk quota exceeded')
    blobs['append'] = limited if is_on else append
"""


def failed_write(kernel):
    """A variable whose write fails leaves no file, and costs no other variable."""
    code = 'import numpy; _set_quota(True); fits = 1; parts = [numpy.ones(n << 16) for n in (1, 4)]'
    kernel.execute(QUOTA + code, {'record': 'quota', 'count': 5})
    files = spooled_blobs(kernel)
    first = kernel.record('quota')
    kernel.execute('_set_quota(False); del _set_quota; parts;', {'record': 'next', 'count': 6})
    written = len(spooled_blobs(kernel))
    return [files, 'fits' in names_in(first), first['delta']['pinKinds'], written,
            'parts' in names_in(kernel.record('next'))]


def is_told_unloaded(kernel, name):
    """Whether the next cell gets a note that the variable could not be loaded."""
    text = text_of(*kernel.execute('pass', {'record': 'told'}, store_history=False))
    kernel.record('told')
    return f'`{name}` could not be loaded' in text


def tampered(kernel):
    """Blobs that are not signed, or have other content, are not loaded."""
    kernel.execute('secret = [1, 2]', {'record': 'good', 'count': 7})
    units = [u for u in kernel.record('good')['delta']['units'] if u['names'] == ['secret']]
    answers = []
    for field, value in (('mac', '00' * 32), ('inline', 'AAAA'), ('hash', 'ff' * 32)):
        unit = json.loads(json.dumps(units[0]))
        unit['skeleton'][field] = value
        unit['version'] += 1
        answer = kernel.ask('nbos_apply_request', {
            'reset': False, 'units': [unit], 'dropped': [], 'count': 7})
        answers.append([failed['names'] for failed in answer['failed']])
    return [*answers, is_told_unloaded(kernel, 'secret')]


def hung_import(kernel):
    """A module whose import has hung is refused while state loads, and only then."""
    kernel.execute('import wave as sound; other = 1', {'record': 'hung', 'count': 7})
    units = [u for u in kernel.record('hung')['delta']['units'] if u['kind'] != 'ambient']
    kernel.execute('import sys; del sys.modules["wave"]')
    answer = kernel.ask('nbos_apply_request', {
        'reset': False, 'units': [{**u, 'version': u['version'] + 1} for u in units],
        'dropped': [], 'count': 7, 'hungImports': ['wave']})
    failed = [[each['names'], 'importing wave timed out twice' in each['message']]
              for each in answer['failed']]
    is_told = is_told_unloaded(kernel, 'sound')
    code = 'import wave; print(other if sound is wave else sound)'
    text = text_of(*kernel.execute(code, {'record': 'back'}, store_history=False))
    kernel.record('back')
    return [failed, text, is_told]


def for_a_gpu(unit):
    """The same small unit, as if it had been saved from a GPU."""
    outer = pickle.loads(base64.b64decode(unit['skeleton']['inline']))
    skeleton = inline_blob(pickle.dumps({**outer, 'cards': 1}))
    return {**unit, 'version': unit['version'] + 1, 'skeleton': skeleton}


def assigned_while_waiting(kernel):
    """A value that waited for a GPU does not undo an unsaved assignment or `del`."""
    kernel.execute('old = [1]; both = [old]; gone = [old]', {'record': 'gpu', 'count': 7})
    units = [for_a_gpu(u) for u in kernel.record('gpu')['delta']['units'] if 'old' in u['names']]
    update = {'reset': False, 'units': units, 'dropped': [], 'count': 7}
    waiting = kernel.ask('nbos_apply_request', update)['waiting']
    kernel.execute('old = "new"; del gone', store_history=False)
    kernel.ask('nbos_apply_request', {**update, 'devices': [0]})
    kernel.execute('pass', {'record': 'gpu', 'devices': [0]}, store_history=False)
    names = names_in(kernel.record('gpu'))
    text = text_of(*kernel.execute('print(old, both, "gone" in globals())', store_history=False))
    return [len(waiting), text, sorted({'old', 'both', 'gone'}.intersection(names))]


def retry_after_failure(kernel):
    """After a capture has failed, a new attempt to load a value deletes no other variable."""
    code = ('import gc, os\n'
            'state = [o for o in gc.get_objects() if type(o).__name__ == "HelperState"][0]\n'
            'state.kernel.do_execute.__globals__["forget_captured"](); del state\n'
            'os.environ["RETRY"] = "1"')
    kernel.execute(code, store_history=False)
    text = text_of(*kernel.execute('print(both)', {'record': 'retry'}, store_history=False))
    kernel.record('retry')
    return text


def devices(kernel):
    code = 'import os; print(os.environ.get("CUDA_VISIBLE_DEVICES"))'
    seen = []
    for count, listed in enumerate(([0, 2], [], None), 8):
        nbos = {'record': 'devices', 'count': count}
        if listed is not None:
            nbos['devices'] = listed
        seen.append(text_of(*kernel.execute(code, nbos)))
        kernel.record('devices')
    return seen


def bad_requests(kernel):
    answers = []
    for kind in ('nbos_setup_request', 'nbos_apply_request'):
        try:
            kernel.ask(kind, {})
        except RuntimeError as error:
            answers.append(str(error))
    return answers


def counted_before(kernel):
    """What a standby applies may count the cell already that it runs next."""
    update = {'reset': False, 'units': [], 'dropped': [], 'count': 11}
    kernel.ask('nbos_apply_request', update)
    shown = text_of(*kernel.execute('len(In), In[11], _i[:9]', {'record': 'counted', 'count': 11}))
    kernel.record('counted')
    return shown


def syntax_warnings(kernel):
    """[with a record, without]: reading a cell's text shows nothing twice."""
    code = 'import warnings\nx = 1 is 1\nfor _ in range(3): warnings.warn("mine")'
    seen = []
    for nbos in ({'record': 'warned', 'count': 12}, None):
        shown = text_of(*kernel.execute(code, nbos, store_history=False))
        seen.append([shown.count('SyntaxWarning'), shown.count('UserWarning')])
    kernel.record('warned')
    return seen


def displays(kernel):
    """[words to the thread that sends for one display, whether text stays before each display]"""
    code = """
import sys
thread, words = get_ipython().kernel.iopub_thread, []
kept = thread.schedule
thread.schedule = lambda act: (words.append(1), kept(act))
display({}, raw=True)
del thread.schedule
# So that the thread takes text by itself, at any moment.
sys.stdout.flush_interval, interval = 0, sys.getswitchinterval()
sys.setswitchinterval(1e-6)
for number in range(%d):
    print(number, end='.')
    display({'text/plain': '%%d;' %% number}, raw=True)
sys.setswitchinterval(interval)
del sys.stdout.flush_interval, thread, kept
len(words)
""" % DISPLAYS
    reply, shown = kernel.execute(code, {'record': 'displays', 'count': 13},
                                  store_history=False)
    kernel.record('displays')
    text = ''.join(output['content'].get('text') or output['content']['data'].get('text/plain', '')
                   for output in shown
                   if output['msg_type'] in ('stream', 'display_data'))
    in_order = text == ''.join('%d.%d;' % (number, number) for number in range(DISPLAYS))
    return [text_of(reply, shown).rpartition('] ')[2], in_order]


def without_proc(kernel):
    """Children and jobs are found through psutil, as on macOS before Python 3.13."""
    code = '''
import nbos, os, subprocess
activity = nbos.save.__globals__['write_record'].__globals__['activity'].__globals__
jobs = activity['background_jobs'].__globals__
jobs['HAS_PROC'], waitid = False, os.waitid
del os.waitid
child = subprocess.Popen(['sleep', '61'])
job = int(subprocess.check_output('sleep 62 >/dev/null 2>&1 & echo $!', shell=True))
print(activity['user_processes'](()) == [child.pid, job], activity['command_of'](child.pid))
os.kill(job, 9); child.kill(); child.wait()
jobs['HAS_PROC'], os.waitid = True, waitid
del activity, jobs, waitid, child, job
'''
    return text_of(*kernel.execute(code, store_history=False))


INTERRUPT_AT_CALL = """
import signal, sys
def interrupt_at(target):
    calls = [None]
    def count(frame, event, argument):
        name = frame.f_code.co_name
        if calls[0] is None:
            calls[0] = 0 if name == 'pre_handler_hook' else None
        elif name == 'post_handler_hook':
            sys.setprofile(None)
        elif event == 'call' and frame.f_back.f_code.co_name in ('do_execute', 'execute_request'):
            calls[0] += 1
            if calls[0] == target:
                sys.setprofile(None)
                sys.interrupted_at = target
                signal.raise_signal(signal.SIGINT)
    sys.setprofile(count)
"""


def interrupts(kernel):
    """SIGINT at each step of a request's handlers: the cell gets a reply and a record."""
    kernel.execute(INTERRUPT_AT_CALL, store_history=False)
    outcomes = set()
    for step in range(1, 200):
        kernel.execute('ran = False; interrupt_at(%d)' % step, store_history=False)
        reply, _ = kernel.execute('ran = True', {'record': 'hit', 'count': 20 + step})
        kernel.record('hit')
        assert reply['execution_count'] == 20 + step
        shown = kernel.execute('print(sys.interrupted_at, ran)', store_history=False)
        last, ran = text_of(*shown).split()
        if int(last) != step:
            return sorted(outcomes)
        outcomes.add('%s, ran: %s' % (reply.get('ename', 'ok'), ran))


def lazy_modules(kernel):
    """Neither the poll nor a record imports a lazy module."""
    code = """
import importlib.util, os, sys
def register(folder, name):
    os.makedirs(folder, exist_ok=True)
    with open(f'{folder}/{name}.py', 'w') as file:
        file.write('import os, traceback; os.environ["WOKEN"] = "".join(traceback.format_stack())')
    spec = importlib.util.spec_from_file_location(name, file.name)
    spec.loader = importlib.util.LazyLoader(spec.loader)
    sys.modules[name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(sys.modules[name])
for n in range(50): register('site-packages' if n % 2 else 'own', f'lazy{n}')
"""
    in_cell(kernel, code, lambda: kernel.ask('nbos_loaded_request', {}, 'control'))
    kernel.ask('nbos_collect_request', {})
    return text_of(*kernel.execute('print(os.environ.get("WOKEN"))', store_history=False))


if __name__ == '__main__':
    home = tempfile.mkdtemp(prefix='nbos-kernel-')
    blobs = os.path.join(home, 'blobs')
    os.makedirs(blobs)
    kernel = Kernel(home, blobs, home).ready()
    found = {}
    try:
        for case in (setup_answer, unseen, answers_in_cell, loaded_in_cell, whole_before_reply,
                     own_failures, no_room, failed_write, tampered, devices, bad_requests,
                     counted_before, syntax_warnings, hung_import, assigned_while_waiting,
                     retry_after_failure, displays, interrupts, without_proc, lazy_modules):
            found[case.__name__] = case(kernel)
    finally:
        kernel.stop()
        shutil.rmtree(home, ignore_errors=True)
    json.dump(found, sys.stdout)
