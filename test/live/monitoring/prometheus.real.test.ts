// time-limit: 300 s
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { missingKernel } from '../../system/e2e/parts.ts';
import { System } from '../../system/e2e/system.ts';
import { expressions, filled } from './expressions.ts';

const test = suite('monitoring');
const FOLDER = join(PROJECT_ROOT, 'live/monitoring');
const TOOLS = ['promtool', 'prometheus', 'amtool', 'prometheus-alertmanager'];
const absent = TOOLS.find((tool) => spawnSync(tool, ['--version']).status !== 0);
const missing = absent === undefined ? '' : `${absent} is not there (Debian's prometheus packages)`;

function run(program: string, ...words: string[]): string {
  const { status, stdout, stderr } = spawnSync(program, words, { encoding: 'utf8' });
  assert.is(status, 0, `${program}: ${stdout}${stderr}`);
  return stdout + stderr;
}

testWithPart(test, missing, "alert rules pass Prometheus's checks and their own tests", () => {
  run('promtool', 'check', 'rules', join(FOLDER, 'rules.yml'));
  const tests = join(PROJECT_ROOT, 'test/live/monitoring/rules.yml');
  run('promtool', 'test', 'rules', tests);
  const rules = readFileSync(join(FOLDER, 'rules.yml'), 'utf8');
  const tested = readFileSync(tests, 'utf8');
  const alerts = [...rules.matchAll(/- alert: (\w+)/g)].map(([, name]) => name!);
  assert.is(rules.match(/^ +runbook: /gm)?.length, alerts.length);
  for (const name of alerts) assert.ok(tested.includes(name), `${name} is tested`);
});

/** Copies the shipped configuration with this test's addresses, secrets and short intervals. */
function configure(folder: string, places: Record<string, string>): void {
  for (const name of ['prometheus.yml', 'rules.yml', 'targets.yml', 'alertmanager.yml']) {
    let file = readFileSync(join(FOLDER, name), 'utf8');
    for (const [from, to] of Object.entries(places)) file = file.replaceAll(from, to);
    writeFileSync(join(folder, name), file);
  }
}

class Services {
  readonly #children: ChildProcess[] = [];
  output = '';

  start(program: string, ...words: string[]): void {
    const child = spawn(program, words, { stdio: ['ignore', 'ignore', 'pipe'] });
    child.stderr!.on('data', (part: Buffer) => {
      this.output = (this.output + part.toString()).slice(-5_000);
    });
    this.#children.push(child);
  }

  async stop(): Promise<void> {
    for (const child of this.#children) {
      if (child.exitCode !== null) continue;
      child.kill('SIGTERM');
      await once(child, 'exit');
    }
  }
}

interface Sample {
  metric: Record<string, string>;
  value: [number, string];
}

async function ask(prometheus: string, expr: string): Promise<Sample[]> {
  const answer = await fetch(`${prometheus}/api/v1/query?query=${encodeURIComponent(expr)}`);
  const { status, data, error } = (await answer.json()) as {
    status: string;
    data: { result: Sample[] };
    error?: string;
  };
  assert.is(status, 'success', `${expr}: ${error}`);
  return data.result;
}

const hasData = (samples: Sample[]): boolean => samples.some(({ value }) => value[1] !== 'NaN');

/** Runs cells in notebooks of their own until it is told to end. */
async function load(system: System, until: AbortSignal): Promise<void> {
  const work = async (): Promise<void> => {
    const { client } = await system.notebook({ KERNEL_GPUS: '1' });
    while (!until.aborted) await client.run('sum(range(100_000))');
  };
  await Promise.all([work(), work()]);
}

async function showsEverything(system: System, prometheus: string): Promise<void> {
  const panels = expressions('prometheus');
  assert.ok(panels.length > 50);
  for (const { where, expr } of panels)
    await system.untilAvailable(`data for ${where}: ${expr}`, async () =>
      hasData(await ask(prometheus, filled(expr))),
    );
}

const LIVE = 'every panel has data under load, and an alert of a lost host reaches a webhook';
testWithPart(test, missing || missingKernel, LIVE, async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-monitoring-'));
  const [services, ending] = [new Services(), new AbortController()];
  const alerts: string[] = [];
  const webhook = createServer(async (request, response) => {
    alerts.push(await text(request));
    response.end();
  }).listen(0, '127.0.0.1');
  const system = await System.up(['--hosts', '3', '--gpus-per-host', '2']);
  try {
    const [port, alertPort] = [await findFreePort(), await findFreePort()];
    const { port: hook } = webhook.address() as AddressInfo;
    writeFileSync(join(folder, 'token'), system.token);
    configure(folder, {
      'gateway:8888': new URL(system.url).host,
      ', "second:8888"': '',
      '__scheme__: https': '__scheme__: http',
      'alertmanager:9093': `127.0.0.1:${alertPort}`,
      '/run/secrets/nbos_token': join(folder, 'token'),
      '15s': '1s',
      'group_wait: 10s': 'group_wait: 0s',
      // Debian's Alertmanager is older than url_file.
      'url_file: /run/secrets/alert_webhook': `url: http://127.0.0.1:${hook}`,
    });
    run('promtool', 'check', 'config', join(folder, 'prometheus.yml'));
    run('amtool', 'check-config', join(folder, 'alertmanager.yml'));
    services.start(
      'prometheus-alertmanager',
      `--config.file=${join(folder, 'alertmanager.yml')}`,
      `--storage.path=${join(folder, 'alerts')}`,
      `--web.listen-address=127.0.0.1:${alertPort}`,
      '--cluster.listen-address=',
    );
    services.start(
      'prometheus',
      `--config.file=${join(folder, 'prometheus.yml')}`,
      `--storage.tsdb.path=${join(folder, 'metrics')}`,
      `--web.listen-address=127.0.0.1:${port}`,
    );
    const loaded = load(system, ending.signal);
    await showsEverything(system, `http://127.0.0.1:${port}`);
    ending.abort();
    await loaded;
    await system.fault({ fault: 'disconnect-host', host: 'h3', forMs: 120_000 });
    const alert = await system.until('an alert', async () =>
      alerts.find((each) => each.includes('NbosHostLost')),
    );
    const { labels, annotations } = JSON.parse(alert).alerts[0];
    assert.is(labels.host, 'h3');
    assert.match(annotations.runbook, /nbos hosts remove h3/);
  } catch (error) {
    console.error(services.output);
    throw error;
  } finally {
    ending.abort();
    await services.stop();
    webhook.close();
    await system.stop();
    rmSync(folder, { recursive: true, force: true });
  }
});

test.run();
