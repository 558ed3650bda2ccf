import { mkdtempSync, rmSync } from 'node:fs';
import { createServer, type ServerResponse } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { ContainerOutputLogger } from '../../../../live/agent/container/container-output-logger.ts';
import { createEngineClient } from '../../../../live/agent/container/engine-client.ts';
import { logPiece } from '../../doctor/fake-engine.ts';
import { eventually } from '../../protocol/wire/eventually.ts';

const LIMITS = { lines: 3, bytes: 10_000, characters: 20, windowMs: 60_000, retryMs: 1 };

/** An engine that follows the log of one container for whoever asks. */
async function following(limits: typeof LIMITS) {
  const folder = mkdtempSync(join(tmpdir(), 'nbo-'));
  const answers: ServerResponse[] = [];
  const asked: string[] = [];
  const server = createServer((request, answer) => {
    asked.push(request.url!);
    answer.writeHead(200).flushHeaders();
    answers.push(answer);
  });
  await new Promise<void>((done) => server.listen(join(folder, 'sock'), done));
  const said: string[] = [];
  const log = {
    info: (fields: object) => void said.push((fields as { output: string }).output),
    warn: (_: object, text: string) => void said.push(text),
  };
  const engine = createEngineClient(`unix://${join(folder, 'sock')}`, {});
  const output = new ContainerOutputLogger({ engine, id: 'c1', pid: 7, log }, limits);
  await eventually(() => answers.length === 1);
  const stop = (): void => {
    output.stop();
    server.closeAllConnections();
    server.close();
    rmSync(folder, { recursive: true, force: true });
  };
  return { answers, asked, said, output, stop };
}

test('lines are logged while the container runs, so many in a window, and the rest is counted', async () => {
  const { answers, said, output, stop } = await following(LIMITS);
  try {
    const greeting = logPiece(1, 'To exit, you will have to explicitly quit this process\n');
    const long = logPiece(2, `${'long '.repeat(10)}\n`);
    const bytes = Buffer.concat([greeting, logPiece(1, 'loaded\n\n'), long]);
    answers[0]!.write(bytes.subarray(0, 70));
    answers[0]!.write(bytes.subarray(70));
    await eventually(() => said.length === 2);
    assert.equal(said, ['loaded', 'long long long long ']);
    answers[0]!.write(logPiece(1, 'three\nfour\nfive\n'));
    await eventually(() => said.length === 3);
    output.stop();
    assert.equal(said.slice(2), ['three', "2 more lines of a kernel's output were left out"]);
  } finally {
    stop();
  }
});

test('an engine that ends its answer is asked again, for what is new', async () => {
  const { answers, asked, said, stop } = await following(LIMITS);
  try {
    answers[0]!.end(logPiece(1, 'before\n'));
    await eventually(() => answers.length === 2);
    answers[1]!.write(logPiece(1, 'after\n'));
    await eventually(() => said.length === 2);
    assert.equal(said, ['before', 'after']);
    assert.match(asked[0]!, 'tail=all');
    assert.match(asked[1]!, 'tail=0');
  } finally {
    stop();
  }
});

test('a container that writes without end is not read until the next window', async () => {
  const { answers, said, stop } = await following({ ...LIMITS, windowMs: 300 });
  try {
    const isClosed = new Promise((resolve) => answers[0]!.on('close', resolve));
    answers[0]!.write(Buffer.concat(Array(5_000).fill(logPiece(1, 'flood\n'))));
    await isClosed;
    await eventually(() => answers.length === 2);
    answers[1]!.write(logPiece(1, 'calm\n'));
    await eventually(() => said.includes('calm'));
    assert.equal([said.length, ...said.slice(0, 3)], [5, 'flood', 'flood', 'flood']);
    assert.match(said[3]!, /^at least \d{3,4} more lines of a kernel's output were left out$/);
  } finally {
    stop();
  }
});

test.run();
