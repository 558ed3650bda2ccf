import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parser } from '@grafana/lezer-logql';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { GRAFANA_DASHBOARDS } from '../../../live/monitoring/dashboards.ts';
import { toGrafanaJson } from '../../../live/monitoring/panels.ts';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { missingKernel } from '../../system/e2e/parts.ts';
import { System } from '../../system/e2e/system.ts';
import { expressions, filled } from './expressions.ts';

const FOLDER = join(PROJECT_ROOT, 'live/monitoring/dashboards');
const COLUMNS = 24;

/** Metrics that no panel shows, each with its reason. */
const UNSEEN: Record<string, string> = {
  nbos_websocket_invalid_total: 'counts broken clients: for those who look for one',
  nbos_websocket_dropped_total: 'the same',
  nbos_elections_total: 'one for each start of a cell',
  nbos_price_per_hour: 'also prices the servers that a lab owns',
  nbos_gpus_asked: 'counts whole GPUs, where the panels show memory',
  nbos_user_gpus_asked: 'the same',
  nbos_user_gpus_committed: 'the same',
  nbos_host_gpus: 'the same',
  nbos_host_gpus_committed: 'the same',
};

test('the committed dashboards are those of the code; `npm run dashboards` writes them', () => {
  assert.equal(
    readdirSync(FOLDER).sort(),
    GRAFANA_DASHBOARDS.map(({ name }) => `${name}.json`).sort(),
  );
  for (const board of GRAFANA_DASHBOARDS) {
    const committed = JSON.parse(readFileSync(join(FOLDER, `${board.name}.json`), 'utf8'));
    assert.equal(committed, JSON.parse(JSON.stringify(toGrafanaJson(board))), board.name);
  }
});

test('panels say what they show, and stand beside each other', () => {
  for (const board of GRAFANA_DASHBOARDS) {
    const taken = new Set<string>();
    for (const panel of toGrafanaJson(board).panels ?? []) {
      if (!('targets' in panel)) continue;
      const { title, description, gridPos } = panel;
      assert.ok(title && description, `${board.name}: ${title}`);
      const { x, y, w, h } = gridPos!;
      assert.ok(x + w <= COLUMNS, `${board.name}: ${title} ends at column ${x + w}`);
      for (let row = y; row < y + h; row++)
        for (let column = x; column < x + w; column++) {
          assert.not.ok(taken.has(`${row}/${column}`), `${board.name}: ${title} is over another`);
          taken.add(`${row}/${column}`);
        }
    }
  }
});

testWithPart(test, missingKernel, 'every metric of the gateway has a panel', async () => {
  const system = await System.up(['--hosts', '1']);
  const metrics = await (await system.fetch('/metrics')).text();
  await system.stop();
  const names = [...metrics.matchAll(/^# TYPE (\S+)/gm)].map(([, name]) => name!);
  const shown = expressions('prometheus')
    .map(({ expr }) => expr)
    .join('\n');
  const isShown = (name: string): boolean => new RegExp(`\\b${name}(_bucket)?\\b`).test(shown);
  assert.ok(names.length > 30);
  assert.equal(names.filter((name) => !isShown(name)).sort(), Object.keys(UNSEEN).sort());
});

test("Loki's own grammar knows the expressions of log panels", () => {
  const ofLogs = expressions('loki');
  assert.ok(ofLogs.length >= 3);
  for (const { where, expr } of ofLogs) assert.equal(errorsIn(filled(expr)), [], where);
  assert.is.not(errorsIn('{a="b"} | json | level=~').length, 0);
});

/** Where a text stops being LogQL. */
function errorsIn(text: string): string[] {
  const wrong: string[] = [];
  parser.parse(text).iterate({
    enter: ({ type, from }) => {
      if (type.isError) wrong.push(`${text.slice(0, from)}<here>${text.slice(from)}`);
    },
  });
  return wrong;
}

test.run();
