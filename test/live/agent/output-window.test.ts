import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { OutputBufferLimits } from '../../../live/agent/kernel/limits.ts';
import { KernelOutputBuffer } from '../../../live/agent/kernel/output-buffer.ts';
import { LinkFaultInjector } from '../../../live/agent/links/fault-injector.ts';
import { GatewayLink } from '../../../live/agent/links/gateway-link.ts';
import { OutputWindow } from '../../../live/agent/links/output-flow-control.ts';
import { OutputForwarder } from '../../../live/agent/replica/output-forwarder.ts';
import { decodeUtf8, encodeUtf8 } from '../../../live/protocol/jupyter/headers.ts';
import { newKeyPair } from '../../../live/protocol/keys/keys.ts';
import { AgentLinks } from '../../../live/protocol/wire/agent-links.ts';
import { framesToJupyterMessage } from '../../../live/protocol/wire/codec.ts';
import { streamOutput } from '../../support/stream-output.ts';
import { eventually } from '../protocol/wire/eventually.ts';

const log = pino({ level: 'silent' });
const LINE = 'x'.repeat(100_000);
const LINES = 200;
const ALL = Array.from({ length: LINES }, (_, seq) => seq);
const PARENT = '{"msg_id":"the cell"}';
const HELLO = { t: 'hello', v: 1, host: 'h1', pid: 1, peer: '', key: '' } as const;
const CAPACITY = { gpus: 0, cpuMillis: 0, memoryMb: 0, vramMb: 0 };

interface Host {
  /** outputs in the order in which the gateway got them */
  got: { kernel: string; seq: number; after: number; content: string; parent: string }[];
  faults: LinkFaultInjector;
  link: GatewayLink;
  /** Has a new kernel print so many lines in one turn of the loop. */
  print(kernel: string, lines: number): { gate: OutputForwarder; outputs: KernelOutputBuffer };
}

/** The kernels of a host, their link, and the gateway's end of it. */
function withHost(
  name: string,
  limits: Partial<OutputBufferLimits>,
  body: (host: Host) => unknown,
) {
  test(name, async () => {
    const folder = await mkdtemp(join(tmpdir(), 'nbos-window-'));
    const keys = newKeyPair();
    const got: Host['got'] = [];
    const links = await new AgentLinks({
      endpoint: 'tcp://127.0.0.1:0',
      keys,
      allowed: { nameOf: () => 'h1' },
      log,
      onHello: () => undefined,
      onLost: () => undefined,
      onNotice: (_host, notice, frames) => {
        if (notice.t !== 'output') return;
        const { content, parent } = framesToJupyterMessage(frames)!;
        got.push({ ...notice, content: decodeUtf8(content), parent: decodeUtf8(parent) });
      },
    }).open();
    const faults = new LinkFaultInjector(() => undefined);
    const link: GatewayLink = new GatewayLink({
      gateway: { endpoint: links.endpoint, key: keys.publicKey },
      keys: newKeyPair(),
      log,
      faults,
      heldNotices: 10,
      heldBytes: 10,
      outputWindowBytes: 1e6,
      hello: () => ({ ...HELLO, ...CAPACITY, kernels: [], pooled: [] }),
      onMessage: (request) =>
        link.answer({ t: 'answer', rq: request.rq, ok: true } as never, request),
    });
    const kept: KernelOutputBuffer[] = [];
    const print: Host['print'] = (kernel, lines) => {
      const outputs = new KernelOutputBuffer(join(folder, kernel), 0, limits);
      kept.push(outputs);
      const gate = new OutputForwarder({
        kernel,
        member: 1,
        outputs,
        log,
        room: () => link.window.room(),
        notify: (notice, frames) => link.notify(notice, frames),
      });
      for (let line = 0; line < lines; line++)
        gate.add(streamOutput(LINE, encodeUtf8(PARENT), kernel));
      return { gate, outputs };
    };
    try {
      await eventually(() => links.connected('h1'));
      // After two questions in a row the first mark has come back.
      for (const _ of [1, 2]) await links.request('h1', { t: 'report' });
      await body({ got, faults, link, print });
    } finally {
      link.close();
      links.close();
      for (const outputs of kept) await outputs.close();
      await rm(folder, { recursive: true });
    }
  });
}

withHost('a quiet kernel does not queue behind 20 MB of another', {}, async ({ got, print }) => {
  print('loud', LINES);
  print('quiet', 1);
  await eventually(() => got.length === LINES + 1);
  const before = got.findIndex(({ kernel }) => kernel === 'quiet');
  assert.ok(before <= 40, `${before} outputs of 100 KB came first`);
  const loud = got.filter(({ kernel }) => kernel === 'loud');
  assert.equal(
    loud.map(({ seq, after }) => [seq, after]),
    ALL.map((seq) => [seq, seq - 1]),
  );
});

withHost('outputs go on after a gap in the link', {}, async ({ got, faults, link, print }) => {
  faults.cut(60_000);
  const { gate } = print('loud', LINES);
  faults.cut(0);
  const resent = gate.sendFrom(0);
  link.notify({ t: 'agent-beat', at: 0, positions: [] });
  await resent;
  await eventually(() => got.length === LINES);
  assert.equal(
    got.map(({ seq }) => seq),
    ALL,
  );
});

withHost(
  'when too many outputs wait, a note under their cell says how many were lost',
  { memoryBytes: 1e6, fileBytes: 3e6 },
  async ({ got, faults, link, print }) => {
    faults.cut(60_000);
    const { gate, outputs } = print('loud', LINES);
    await outputs.settled();
    faults.cut(0);
    void gate.sendFrom(0);
    link.notify({ t: 'agent-beat', at: 0, positions: [] });
    await eventually(() => got.at(-1)?.seq === LINES - 1);
    const [note, ...rest] = got;
    assert.match(note!.content, `${LINES - rest.length} output messages were lost here`);
    assert.is(note!.parent, PARENT);
  },
);

test('OutputWindow does not block if the gateway sends no confirmations or disconnects', async () => {
  const window = new OutputWindow(10, () => undefined);
  window.sent([encodeUtf8(LINE)]);
  assert.is(window.room(), undefined);
  window.confirm(0);
  const waiting = window.room();
  assert.instance(waiting, Promise);
  window.confirm(undefined);
  await waiting;
});

test.run();
