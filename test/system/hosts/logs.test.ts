import { appendFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { AgentLogReader } from '../../../live/agent/links/log-reader.ts';
import { HostLogCollector } from '../../../live/gateway/record/host-logs.ts';
import { MAX_LOG_ANSWER_BYTES } from '../../../live/protocol/wire/messages.ts';
import { scratchFolder } from '../../traces/scratch.ts';

const line = (msg: string, part = 'gpu2'): string =>
  `${JSON.stringify({ level: 'info', time: 1_800_000_000_000, part, msg })}\n`;

/** A host's log file, and a gateway that copies it whenever the test says so. */
class Site {
  readonly path = join(scratchFolder(), 'gpu2.ndjson');
  reader: AgentLogReader;
  gateway = this.newGateway();
  losesAnswers = false;
  warnings = 0;
  #copied = '';

  constructor() {
    writeFileSync(this.path, line('from before the upgrade'));
    this.reader = new AgentLogReader(this.path);
  }

  newGateway(): HostLogCollector {
    const request = async (_host: string, { received }: { received: string }) => {
      const lines = await this.reader.read(received);
      if (this.losesAnswers) throw new Error('the link is lost');
      return lines;
    };
    const gateway = new HostLogCollector({
      links: { request: request as never },
      hosts: () => ['gpu2'],
      file: { write: (lines) => (this.#copied += lines) },
      log: { warn: () => this.warnings++, debug: () => undefined },
    });
    gateway.close();
    return gateway;
  }

  /** Appends to the host's log, and returns what the gateway's next poll copies. */
  async copies(text: string): Promise<string> {
    appendFileSync(this.path, text);
    this.#copied = '';
    await this.gateway.poll();
    return this.#copied;
  }
}

test('each line is copied once, across a lost link and restarts of both sides', async () => {
  const site = new Site();
  assert.is(await site.copies(line('ä') + line('b').slice(0, 9)), line('ä'));
  site.losesAnswers = true;
  assert.is(await site.copies(line('b').slice(9)), '');
  site.losesAnswers = false;
  assert.is(await site.copies(''), line('b'));
  appendFileSync(site.path, line('last words'));
  site.reader = new AgentLogReader(site.path);
  assert.is(await site.copies(''), line('last words'));
  site.gateway = site.newGateway();
  assert.is(await site.copies(line('c')), line('c'));
  assert.is(site.warnings, 0);
});

test('a rotated file is read to its end, and lost lines cause a warning', async () => {
  const site = new Site();
  appendFileSync(site.path, line('a'));
  renameSync(site.path, `${site.path}.1`);
  assert.is(await site.copies(line('b')), line('a') + line('b'));
  assert.is(site.warnings, 0);
  renameSync(site.path, `${site.path}.gone`);
  assert.is(await site.copies(line('c')), line('c'));
  assert.is(site.warnings, 1);
});

test('damaged and huge lines are skipped aloud, and every line names its host', async () => {
  const site = new Site();
  assert.is(await site.copies(`{"torn\nnull\n${line('a', 'gateway')}`), line('a'));
  assert.is(site.warnings, 1);
  assert.is(await site.copies(line('x'.repeat(MAX_LOG_ANSWER_BYTES)) + line('b')), line('b'));
  assert.ok(site.warnings > 1);
});

test('a flood is spread over several polls', async () => {
  const site = new Site();
  const flood = line('x'.repeat(1_000)).repeat(700);
  const first = await site.copies(flood);
  assert.ok(first.length < flood.length);
  assert.ok(first + (await site.copies('')) === flood);
});

test.run();
