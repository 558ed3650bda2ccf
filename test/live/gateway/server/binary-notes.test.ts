import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { framingFor } from '../../../../live/gateway/server/websocket/framing.ts';
import { buildMessage, newHeader } from '../../../../live/protocol/jupyter/headers.ts';

const DATA = [Buffer.from([255, 0])];

/** A kernel that speaks to a Jupyter server in gateway mode; answers are what that server gets. */
function spoken(): (type: string, parent: string, widget?: string, binary?: boolean) => string[] {
  const framing = framingFor(false, 'Tornado/6.5', 2 ** 20);
  return (type, parent, widget = '', binary = false) => {
    const [msg_type, msg_id] = parent.split(' ');
    const content = { data: { comm_id: 'not this one' }, comm_id: widget };
    const header = newHeader(type, 'kernel');
    const buffers = binary ? DATA : [];
    const said = buildMessage({ header, parent: { msg_type, msg_id }, content, buffers });
    return framing.encode('iopub', said).map(({ data, binary: isBinary }) => {
      assert.not(isBinary);
      const { header: got, parent_header, content: shown } = JSON.parse(data.toString());
      if (got.msg_type === 'stream') assert.match(shown.text, /"nbos extension install"/);
      return `${got.msg_type} under ${parent_header.msg_id}`;
    });
  };
}

test('each run of a cell is told once that its binary data is left out', () => {
  const say = spoken();
  const expected = (cell: string) => [`comm_open under ${cell}`, `stream under ${cell}`];
  assert.equal(say('comm_open', 'execute_request a', 'w1', true), expected('a'));
  assert.equal(say('comm_open', 'execute_request a', 'w2', true), ['comm_open under a']);
  assert.equal(say('comm_open', 'execute_request b', 'w3', true), expected('b'));
});

test('what answers a widget is told under the cell that made the widget', () => {
  const say = spoken();
  say('comm_open', 'execute_request a', 'w1');
  say('comm_open', 'execute_request b', 'w2');
  say('execute_input', 'execute_request c');
  const drawn = say('comm_msg', 'comm_msg x', 'w1', true);
  assert.equal(drawn, ['comm_msg under x', 'stream under a']);
  assert.equal(say('comm_msg', 'comm_msg y', 'w1', true), ['comm_msg under y']);
  const unknown = say('comm_msg', 'comm_msg z', 'w9', true);
  assert.equal(unknown, ['comm_msg under z', 'stream under c'], 'else under the latest cell');
});

test('a page that has run no cell gets one note, however much is left out', () => {
  const say = spoken();
  assert.equal(say('comm_msg', 'comm_msg x', 'w', true), ['comm_msg under x', 'stream under x']);
  assert.equal(say('comm_msg', 'comm_msg y', 'w', true), ['comm_msg under y']);
});

test.run();
