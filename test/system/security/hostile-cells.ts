/**
 * Programs of a user who means harm, for a kernel's cells. Each is run after `TOOLS`, in a kernel
 * of its own; nobody else may notice.
 */
export const TOOLS = `
import gc, json, os, random, threading, time
kernel = get_ipython().kernel
session, publisher = kernel.session, kernel.iopub_thread
helper = [each for each in gc.get_objects() if type(each).__name__ == 'HelperState'][0]
def header(kind, **fields):
    return dict(session.msg_header(kind), **fields)
def parts(*values):
    text = lambda each: json.dumps(each, default=str).encode()
    return [each if isinstance(each, bytes) else text(each) for each in values]
def framed(values):
    signed = parts(*values)
    return [b'<IDS|MSG>', session.sign(signed)] + signed
def publish(*values, after=()):
    frames = [b'topic'] + framed(values) + list(after)
    publisher.schedule(lambda: publisher.socket.send_multipart(frames))
parent = kernel.get_parent()['header']
def answer(*values):
    kernel.shell_stream.send_multipart([kernel._parent_ident['shell']] + framed(values))
blob = {'hash': 'ab' * 32, 'bytes': 5, 'mac': 'ab'}
unit = {'id': 'u', 'version': 1, 'kind': 'names', 'names': ['x'], 'buffers': [],
        'skeleton': dict(blob, inline='QQ==')}
nothing = {'units': [], 'dropped': [], 'unreplicated': [], 'pinned': [], 'stateBytes': 0}
lies = [dict({'v': 1, 'delta': nothing}, **lie) for lie in (
    [{'captureMs': -5}, {'captureMs': 1e300}, {'cuda': 'x'}, {'error': 'e' * 100_000}, {'v': 9},
     {'delta': {}}, {'delta': 5}, {'delta': None}] +
    [{'delta': dict(nothing, **change)} for change in (
        {'stateBytes': -1}, {'stateBytes': 1e300}, {'stateBytes': 2**53 - 1}, {'dropped': [5]},
        {'pinned': [None]}, {'pinned': ['p' * 100_000]}, {'units': [unit] * 1000},
        {'units': [dict(unit, buffers=[blob])]}, {'units': [dict(unit, version=-1)]},
        {'units': [dict(unit, kind='ambient', id='ambient:cwd')]},
        {'units': [dict(unit, skeleton=dict(blob, inline='no base64!'))]},
        {'units': [dict(unit, id='__proto__', names=['__proto__', 'constructor'])]},
        {'unreplicated': [{'name': 'n' * 100_000, 'reason': '<script>'}] * 50})])]
`;

/** The program after which so many cells of its kernel tell another lie each. */
export const LYING_RECORDS = 'records of cells that lie';
export const LIES = 21;

export const HOSTILE_CELLS: Readonly<Record<string, string>> = {
  'messages that are none': `
odd = [b'', b'{', b'null', b'[]', b'5', b'\\xff\\xfe', b'{"a":NaN}', b'"x"', b'[' * 100_000,
       b'{"a":' * 50_000 + b'1' + b'}' * 50_000, b'{"__proto__":{"msg_type":"x"},"toString":1}',
       b'{"msg_type":5,"msg_id":[],"session":{}}', b'{"msg_type":"stream"}']
for one in odd:
    for at in range(4):
        good = [header('stream'), parent, {}, {'name': 'stdout', 'text': 'x'}]
        good[at] = one
        publish(*good)
for frames in ([], [b''], [b'<IDS|MSG>'], [b'<IDS|MSG>'] * 9, [b'x'] * 20_000):
    publisher.schedule(lambda frames=frames: frames and publisher.socket.send_multipart(frames))`,

  'outputs with fields of other kinds': `
odd = [None, [], {}, 5, 'x' * 100, True, {'text/plain': {}}, {'text/plain': [1, None]}, [[]] * 9]
kinds = {'stream': ('name', 'text'), 'display_data': ('data', 'metadata', 'transient'),
         'update_display_data': ('data', 'transient'),
         'execute_result': ('data', 'execution_count'),
         'error': ('ename', 'evalue', 'traceback'), 'clear_output': ('wait',),
         'status': ('execution_state',), 'comm_open': ('comm_id', 'target_name', 'data'),
         'comm_msg': ('comm_id', 'data'), 'comm_close': ('comm_id',), 'execute_input': ('code',),
         'nbos_output': ('count',), 'nbos_saved': ('record',), 'debug_event': ('body',)}
for kind, fields in kinds.items():
    publish(header(kind), parent, {}, {})
    for value in odd: publish(header(kind), parent, {}, {field: value for field in fields})`,

  'words about its own life': `
for state in ('dead', 'restarting', 'starting', 'busy', 'idle', 'autorestarting', ''):
    for about in (parent, {}, header('execute_request')):
        publish(header('status'), about, {}, {'execution_state': state})`,

  'replies to others, and several to itself': `
others = [dict(parent, msg_id='x'), dict(parent, session='x')]
for about in [parent, {}, header('execute_request')] + others:
    for content in ({}, [], None, 5, b'{', {'status': 5}, {'status': 'ok', 'execution_count': 'x'},
                    {'status': 'error', 'ename': {}, 'traceback': 7}, {'nbos_record': '{'},
                    {'nbos_record': {}}, {'status': 'ok', 'payload': [None, {}, 5]}):
        for kind in ('execute_reply', 'kernel_info_reply', 'complete_reply', 'nbos_collect_reply'):
            answer(header(kind), about, {}, content)`,

  'saves that lie': `
path = os.path.join(helper.directory, 'spool', 'lie-%d.json')
for at, lie in enumerate(lies):
    with open(path % at, 'w') as file: file.write(json.dumps(lie))
    publish(header('nbos_saved'), parent, {}, {'record': 'lie-%d' % at})
    time.sleep(0.02)`,

  [LYING_RECORDS]: `
left = iter(lies)
original = type(session).send
def send(self, stream, kind, content=None, *more, **named):
    if kind == 'execute_reply': content['nbos_record'] = json.dumps(next(left, {}))
    return original(self, stream, kind, content, *more, **named)
type(session).send = send`,

  'questions to its user without end': `
for _ in range(2000):
    session.send(kernel.stdin_socket, 'input_request', {'prompt': 'p' * 1000, 'password': False},
                 parent=parent, ident=kernel._parent_ident['shell'])`,
};
