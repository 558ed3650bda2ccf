import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { truncateReports } from '../../../live/agent/links/truncate-reports.ts';
import { buildMessage, newHeader } from '../../../live/protocol/jupyter/headers.ts';
import { INBOX_LIMITS, isInboxFull } from '../../../live/protocol/jupyter/inbox-limits.ts';
import { parseObject } from '../../../live/protocol/jupyter/json-fields.ts';
import { decodeLegacy } from '../../../live/protocol/jupyter/websocket-legacy.ts';
import { jupyterMessageToFrames } from '../../../live/protocol/wire/codec.ts';
import type { AgentNotification, KernelReport } from '../../../live/protocol/wire/messages.ts';
import {
  Client,
  create,
  startKit,
  stopKit,
  until,
} from '../../live/gateway/control/control-plane-kit.ts';

const LEASE_MS = 200;

test('a host whose heartbeats wait behind the outputs of one kernel is not lost to all others', async () => {
  const kit = startKit({ limits: { suspectMs: LEASE_MS } });
  const { agents, controlPlane } = kit;
  try {
    const kernel = await create(kit);
    const numbers = { member: 1, cell: -1, attempt: 0, after: -1 };
    agents.cut('h1', true);
    const end = performance.now() + 4 * LEASE_MS;
    for (let seq = 0; performance.now() < end; seq++) {
      const output: AgentNotification = { t: 'output', kernel, ...numbers, seq };
      controlPlane.notice('h1', output, []);
      assert.ok(controlPlane.hosts.isUp('h1'), `lost after ${seq} outputs`);
      await new Promise(setImmediate);
    }
    await until(() => !controlPlane.hosts.isUp('h1'), 'a silent host is lost');
  } finally {
    stopKit(kit);
  }
});

test('messages of very many values are not parsed; long texts are', () => {
  const many = `[${'{},'.repeat(600_000)}0]`;
  const message = Buffer.from(`{"header":{},"content":{"x":${many}}}`);
  assert.ok(parseObject(message) === undefined);
  assert.ok(parseObject(Buffer.from(`{"x":[${'1,'.repeat(2_100_000)}1]}`)) === undefined);
  assert.throws(() => decodeLegacy(message, false), /more than \d+ values/);
  assert.ok(parseObject(Buffer.from(`{"text":"${many}"}`)));
});

test('the metadata of a cell is bounded like its code', async () => {
  const kit = startKit({ limits: { kernelQueueBytes: 2 ** 21 } });
  try {
    const client = new Client('a').attach(kit.controlPlane, await create(kit));
    for (const x of ['x'.repeat(2 ** 21), new Array(600_000).fill({})])
      assert.is((await client.reply(client.run('print 1', { x })))['ename'], 'CellRejected');
  } finally {
    stopKit(kit);
  }
});

test("waiting code is bounded over all of a user's kernels", async () => {
  const kit = startKit({ limits: { kernelQueueBytes: 100_000, userQueueBytes: 150_000 } });
  try {
    const busy = await create(kit);
    const one = new Client('a').attach(kit.controlPlane, busy);
    const two = new Client('b').attach(kit.controlPlane, await create(kit));
    const large = { x: 'x'.repeat(80_000) };
    const [first, refused] = [one.run('hang', large), two.run('print 1', large)];
    assert.match(String((await two.reply(refused))['evalue']), 'userQueueBytes');
    assert.is((await two.reply(two.run('print 1')))['status'], 'ok');
    await kit.controlPlane.kernels.interrupt(busy);
    await one.reply(first);
    assert.is((await two.reply(two.run('print 1', large)))['status'], 'ok');
  } finally {
    stopKit(kit);
  }
});

test('messages that a link has not delivered are bounded for each user', async () => {
  const kit = startKit({ limits: { userMessageBytes: 3e6 } });
  try {
    const client = new Client('a').attach(kit.controlPlane, await create(kit));
    await client.reply(client.run('print 1'));
    const send = (): string => client.text(client.ask('comm_msg', { x: 'x'.repeat(2e6) }));
    assert.equal([send(), send()], ['', '']);
    assert.match(send(), /userMessageBytes.*not delivered/);
    await until(() => send() === '', 'the host has confirmed');
  } finally {
    stopKit(kit);
  }
});

test("a host's report stays small whatever kernels reply, and other kernels keep theirs", () => {
  const reportOf = (evalue: string, pinned: string[]) => {
    const content = JSON.stringify({ status: 'error', ename: 'Long', evalue });
    const entry = { type: 'end', reply: { content, metadata: '{}' } };
    const cell = { session: 's', msgId: 'm', header: '{}', count: 1, entry };
    return {
      decided: new Array(64).fill(cell),
      unreplicated: [],
      pinned,
    } as unknown as KernelReport;
  };
  const modest = reportOf('x'.repeat(2_000), ['socket']);
  const huge = reportOf('x'.repeat(250_000), ['n'.repeat(8e6)]);
  const [first, ...others] = truncateReports([modest, ...new Array(25).fill(huge)], 2 ** 22);
  assert.is(first, modest);
  assert.ok(JSON.stringify(others).length < 2 ** 22);
  assert.is(others[0]!.decided.length, 64);
  assert.match(JSON.stringify(others[0]!.decided[0]), /error.*Long.*details were left out/);
});

test('the ids of a cell are bounded, because every host of its kernel remembers them', async () => {
  const kit = startKit();
  try {
    const client = new Client('s'.repeat(5_000)).attach(kit.controlPlane, await create(kit));
    assert.match(String((await client.reply(client.run('print 1')))['evalue']), /header has more/);
  } finally {
    stopKit(kit);
  }
});

test('the gateway keeps no huge id of a message that is never answered', async () => {
  const kit = startKit();
  try {
    const id = await create(kit);
    const client = new Client('s'.repeat(2 ** 20)).attach(kit.controlPlane, id);
    assert.throws(() => client.ask('comm_msg', {}), /header has more/);
    assert.is(kit.controlPlane.table.get(id)!.routing.asked.size, 0);
  } finally {
    stopKit(kit);
  }
});

test('empty buffers count against the limits on bytes', async () => {
  const kit = startKit({ limits: { kernelQueueBytes: 2 ** 21 } });
  try {
    const header = newHeader('execute_request', 'a');
    const buffers = new Array(60_000).fill(new Uint8Array());
    const message = { ...buildMessage({ header, content: { code: 'print 1' } }), buffers };
    assert.ok(isInboxFull(new Array(10).fill({ message }), INBOX_LIMITS));
    const client = new Client('a').attach(kit.controlPlane, await create(kit));
    client.attachment!.receive('shell', message);
    assert.is((await client.reply(header.msg_id))['ename'], 'CellRejected');
  } finally {
    stopKit(kit);
  }
});

test('a cell that calls nbos.output() in a loop has the gateway do the work once', async () => {
  const kit = startKit();
  try {
    const kernel = await create(kit);
    const client = new Client('a').attach(kit.controlPlane, kernel);
    await client.reply(client.run('print 1'));
    const asking = client.run('hang');
    await until(() => client.of(asking, 'execute_input').length > 0, 'it runs');
    const { executor: member, running } = kit.controlPlane.table.get(kernel)!;
    const { streams } = kit.controlPlane.table.get(kernel)!.clients;
    const [header, parent] = [newHeader('nbos_output', 'k'), { msg_id: asking }];
    const frames = jupyterMessageToFrames(buildMessage({ header, parent, content: { count: 1 } }));
    for (let call = 0; call < 2; call++) {
      const numbers = { member, cell: running!.cell, attempt: 1, after: streams.last };
      kit.controlPlane.notice(
        'h1',
        { t: 'output', kernel, ...numbers, seq: streams.last + 1 },
        frames,
      );
    }
    assert.is(client.text(asking), '0\nNotebookOS: the output of cell 1 is shown above.\n');
  } finally {
    stopKit(kit);
  }
});

test.run();
