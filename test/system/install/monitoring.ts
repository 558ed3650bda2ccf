import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import * as assert from 'uvu/assert';
import { shellQuote } from '../../../core/config/shell-quote.ts';
import { expressions, filled } from '../../live/monitoring/expressions.ts';
import { eventually } from '../../live/protocol/wire/eventually.ts';
import { PROJECT_ROOT } from '../../support/skip.ts';
import type { Server } from './server.ts';

const WAIT_MS = 120_000;
/** Each check starts programs on the server, so checks must not follow each other at once. */
const POLL_MS = 500;
const COMPOSE = readFileSync(join(PROJECT_ROOT, 'live/monitoring/compose.yml'), 'utf8');
const MANUAL = readFileSync(join(PROJECT_ROOT, 'docs/operating.md'), 'utf8');
const EXPORT_SITE = /^export NBOS_PORT=.*$/m.exec(MANUAL)![0];
const EXPORT_TOKEN = /^export NBOS_TOKEN=.*$/m.exec(MANUAL)![0];

interface Series {
  metric: Record<string, string>;
  values: [at: number, value: string][];
}

/**
 * Debian's Prometheus on an installed server, with the shipped files unchanged and the manual's
 * variables. The shell does the part of Compose, whose images cannot be pulled in a test.
 */
export class Monitoring {
  readonly #server: Server;
  readonly #startedAt = Date.now();

  private constructor(server: Server) {
    this.#server = server;
  }

  static async start(server: Server): Promise<Monitoring> {
    const targets = /content: \|\n((?: {6}.*\n)+)/.exec(COMPOSE)![1];
    const flags = /- --config.file=\/etc\/prometheus.*\n(?: +- --.*\n)+/.exec(COMPOSE)![0];
    await server.run(`${EXPORT_SITE}\n${EXPORT_TOKEN}
      mkdir -p /run/secrets; printf %s "$NBOS_TOKEN" >/run/secrets/nbos_token
      echo '127.0.0.1 gateway alertmanager' >>/etc/hosts
      cp /opt/notebookos/live/monitoring/{prometheus,rules}.yml /etc/prometheus
      cat >/etc/prometheus/targets.yml <<END\n${targets}END
      systemd-run --unit scraper prometheus ${flags.match(/--.*/g)!.join(' ')}`);
    await server.until('curl -sf 127.0.0.1:9090/-/ready');
    const monitoring = new Monitoring(server);
    await monitoring.hasSeen('up{job="nbos"} == 1');
    return monitoring;
  }

  /** The series that have had a value at any time since the start. */
  async #query(query: string): Promise<Series[]> {
    const range = `start=${this.#startedAt / 1000}&end=${Date.now() / 1000}&step=1`;
    const text = await this.#server.run(
      `curl -sS '127.0.0.1:9090/api/v1/query_range?${range}' --data-urlencode ${shellQuote(`query=${query}`)}`,
    );
    const { status, data } = JSON.parse(text) as { status: string; data: { result: Series[] } };
    assert.is(status, 'success', `${query}: ${text}`);
    return data.result.filter(({ values }) => values.some(([, value]) => value !== 'NaN'));
  }

  async hasSeen(query: string): Promise<void> {
    await eventually(
      async () => (await this.#query(query)).length > 0 || sleep(POLL_MS, false),
      WAIT_MS,
    ).catch((error) => assert.unreachable(`no data for ${query}: ${error.message}`));
  }

  async checkPanels(): Promise<void> {
    const panels = expressions('prometheus');
    assert.ok(panels.length > 50);
    for (const { expr } of panels) await this.hasSeen(filled(expr));
  }

  async firedAlerts(): Promise<string[]> {
    const fired = await this.#query('count by (alertname) (ALERTS{alertstate="firing"})');
    return fired.map(({ metric }) => metric['alertname']!);
  }

  /** Waits until the folder that the collector mounts has each line of the host's log, once. */
  async checkLogOf(id: string, host: Server): Promise<void> {
    const folder = /- (\S+):\/var\/log\/nbos:ro/.exec(COMPOSE)![1];
    const own = await host.run(`cat /var/lib/nbos-agent/logs/${id}.ndjson`);
    assert.match(own, `"part":"${id}"`);
    const read = `${EXPORT_SITE}\ngrep -h '"part":"${id}"' ${folder}/*.ndjson`;
    // Writing a line anew drops a repeated key, as the gateway's copy does.
    const expected = own.replaceAll(/.+/g, (line) => JSON.stringify(JSON.parse(line)));
    let copied = '';
    await eventually(async () => {
      copied = (await this.#server.try(read)).output;
      return copied.length >= expected.length || sleep(POLL_MS, false);
    }, WAIT_MS).finally(() => assert.fixture(copied.slice(0, expected.length), expected));
  }
}
