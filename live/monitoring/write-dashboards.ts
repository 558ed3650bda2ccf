import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { GRAFANA_DASHBOARDS } from './dashboards.ts';
import { toGrafanaJson } from './panels.ts';

/** `npm run dashboards`: writes the files that Grafana reads. */
const folder = join('live', 'monitoring', 'dashboards');
mkdirSync(folder, { recursive: true });
for (const board of GRAFANA_DASHBOARDS)
  writeFileSync(
    join(folder, `${board.name}.json`),
    `${JSON.stringify(toGrafanaJson(board), null, 2)}\n`,
  );
