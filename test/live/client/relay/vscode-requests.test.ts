import { test } from 'uvu';
import * as assert from 'uvu/assert';
import {
  classifyVsCodeRequest,
  isVsCodeConnectionFile,
} from '../../../../live/client/relay/vscode-requests.ts';
import { buildMessage, newHeader } from '../../../../live/protocol/jupyter/headers.ts';

const read = (content: object, metadata = {}) =>
  classifyVsCodeRequest(
    buildMessage({ header: newHeader('execute_request', 's'), content, metadata }),
  );

test('isVsCodeConnectionFile recognizes the connection file names of VS Code', () => {
  assert.ok(isVsCodeConnectionFile('/run/kernel-v3a1b2.json'));
  assert.not.ok(isVsCodeConnectionFile(`/run/kernel-${crypto.randomUUID()}.json`));
});

test('the notebook path is read from the setup code that VS Code sends', () => {
  const setup = (code: string) => read({ code, store_history: false });
  assert.equal(setup('try:\n    import ipywidgets as _VSCODE_ipywidgets'), { kind: 'probe' });
  for (const [path, notebook] of [
    ['/a b/é.ipynb', '/a b/é.ipynb'],
    ['Untitled-1.ipynb', ''],
    ['/a.py', ''],
  ])
    assert.equal(setup(`import os as _VSCODE_os\n__vsc_ipynb_file__ = "${path}"\n`), {
      kind: 'setup',
      notebook,
    });
});

test('the notebook path is read from the cell id that VS Code sends', () => {
  for (const server of ['', '//ssh-remote%2Bgpu']) {
    const cellId = `vscode-notebook-cell:${server}/a%20b/%C3%A9%23.ipynb#W0`;
    assert.equal(read({ code: '1' }, { cellId }), { kind: 'cell', notebook: '/a b/é#.ipynb' });
  }
  assert.equal(read({ code: '1' }), { kind: 'cell', notebook: '' });
});

test.run();
