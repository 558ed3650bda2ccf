import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { missingKernel } from '../../system/e2e/parts.ts';
import { NO_POOL, System } from '../../system/e2e/system.ts';

const test = suite('logs');
const PROGRAMS = join(PROJECT_ROOT, '.cache/logs');
const missing = existsSync(join(PROGRAMS, 'complete'))
  ? ''
  : '.cache/logs is not there (.ci/install logs)';
const SHIPPED = join(PROJECT_ROOT, 'live/monitoring/logs/collector.yml');

/** The shipped configuration with this test's addresses and folders. */
function configure(folder: string, logs: string, store: string): string {
  const places = {
    '/var/log/nbos/': `${logs}/`,
    '/var/lib/otelcol': join(folder, 'positions'),
    // VictoriaLogs has another path for the same protocol.
    'http://loki:3100/otlp/v1/logs': `${store}/insert/opentelemetry/v1/logs`,
  };
  let text = readFileSync(SHIPPED, 'utf8');
  for (const [from, to] of Object.entries(places)) {
    assert.ok(text.includes(from), from);
    text = text.replaceAll(from, to);
  }
  const path = join(folder, 'collector.yml');
  writeFileSync(path, text);
  return path;
}

interface Line {
  _msg: string;
  _time: string;
  severity_text: string;
}

/** What the panel "Kernel log" asks, in the language of VictoriaLogs. */
async function linesOf(kernel: string, store: string): Promise<Line[]> {
  const query = `{"service.name"="nbos"} "${kernel}" | unpack_json | filter kernel:"${kernel}"*`;
  const body = new URLSearchParams({ query });
  const answer = await fetch(`${store}/select/logsql/query`, { method: 'POST', body });
  const text = await answer.text();
  assert.ok(answer.ok, text);
  return text
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => JSON.parse(line) as Line);
}

/** The lines of a kernel as gateway and hosts wrote them. */
function writtenOf(kernel: string, logs: string): string[] {
  return readdirSync(logs)
    .flatMap((name) => readFileSync(join(logs, name), 'utf8').split('\n'))
    .filter((line) => line.includes(`"kernel":"${kernel}`));
}

const LIVE = "a store has each line of a notebook once, also after the collector's restart";
testWithPart(test, missing || missingKernel, LIVE, async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-logs-'));
  const children: ChildProcess[] = [];
  const start = (program: string, ...words: string[]): ChildProcess => {
    const child = spawn(join(PROGRAMS, program), words, { stdio: 'ignore' });
    children.push(child);
    return child;
  };
  const stop = async (child: ChildProcess): Promise<void> => {
    if (child.exitCode !== null || !child.kill('SIGTERM')) return;
    await once(child, 'exit');
  };
  const system = await System.up([...NO_POOL, '--hosts', '3', '--gpus-per-host', '2']);
  try {
    const port = await findFreePort();
    const store = `http://127.0.0.1:${port}`;
    const logs = join(system.data, 'logs');
    const config = configure(folder, logs, store);
    start(
      'victoria-logs',
      `-httpListenAddr=127.0.0.1:${port}`,
      `-storageDataPath=${join(folder, 'store')}`,
    );
    const collector = start('otelcol', '--config', config);
    const notebooks = await Promise.all([system.notebook(), system.notebook()]);
    const work = async (): Promise<void> => {
      for (const { client } of notebooks)
        for (let cell = 0; cell < 5; cell++) await client.run(`sum(range(${cell}))`);
    };
    const { id } = notebooks[0]!;
    const arrived = () =>
      system.untilAvailable('all lines in the store', async () => {
        const written = writtenOf(id, logs);
        const lines = await linesOf(id, store);
        return lines.length >= written.length && { lines, written };
      });
    await work();
    assert.ok((await arrived()).lines.length >= 5);
    await stop(collector);
    await work();
    start('otelcol', '--config', config);
    const { lines, written } = await arrived();
    const stored = new Set(lines.map(({ _msg }) => _msg));
    assert.equal(
      written.filter((line) => !stored.has(line)),
      [],
    );
    assert.is(stored.size, lines.length, 'no line came twice');
    for (const { _msg, _time, severity_text } of lines) {
      const { time, level } = JSON.parse(_msg);
      assert.is(Date.parse(_time), time);
      assert.is(severity_text, level);
    }
  } finally {
    for (const child of children) await stop(child);
    await system.stop();
    rmSync(folder, { recursive: true, force: true });
  }
});

test.run();
