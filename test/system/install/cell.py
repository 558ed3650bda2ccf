"""cell.py URL TOKEN NOTEBOOK CODE: runs a cell as a browser would, and prints all that it shows."""

import json
import ssl
import sys
import urllib.request
import uuid

import websocket

url, token, path, code = sys.argv[1:]
headers = {'Authorization': f'token {token}'}
session = {'path': path, 'name': path, 'type': 'notebook', 'kernel': {'name': 'python3'}}
request = urllib.request.Request(f'{url}/api/sessions', json.dumps(session).encode(), headers)
with urllib.request.urlopen(request, context=ssl._create_unverified_context()) as answer:
    kernel = json.load(answer)['kernel']['id']
channels = f'{url.replace("http", "ws", 1)}/api/kernels/{kernel}/channels'
link = websocket.create_connection(channels, header=headers, sslopt={'cert_reqs': ssl.CERT_NONE})
sent = uuid.uuid4().hex
link.send(json.dumps({
    'header': {'msg_id': sent, 'msg_type': 'execute_request', 'session': sent, 'version': '5.3'},
    'parent_header': {},
    'metadata': {'cellId': 'c'},
    'channel': 'shell',
    'content': {'code': code, 'silent': False, 'store_history': True},
}))
awaited = {'execute_reply', 'idle'}
while awaited:
    message = json.loads(link.recv())
    if message['parent_header'].get('msg_id') != sent:
        continue
    kind, content = message['header']['msg_type'], message['content']
    awaited -= {kind, content.get('execution_state')}
    if kind == 'stream':
        print(content['text'], end='', flush=True)
    elif kind == 'error':
        print(content['ename'], content['evalue'], flush=True)
    elif 'data' in content:
        print(content['data']['text/plain'], flush=True)
