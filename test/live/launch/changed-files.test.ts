import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { ChangeableSettings } from '../../../live/gateway/gateway.ts';
import { watchConfigFiles } from '../../../live/launch/config-file-watcher.ts';
import { eventually } from '../protocol/wire/eventually.ts';

test('a file of options that has changed is used, unless it is wrong', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-changed-'));
  const config = join(folder, 'options.json');
  writeFileSync(config, '{"maxCellMs": 1000}');
  const used: ChangeableSettings[] = [];
  const lines: string[] = [];
  const log = pino({}, { write: (line: string) => void lines.push(line) });
  // A key that cannot be read keeps nothing else from being used.
  const tls = { 'tls-cert': join(folder, 'cert'), 'tls-key': join(folder, 'key') };
  const given = { ...tls, config, set: ['kernelsPerUser=3'] };
  const refused = new Map<string, string>();
  const end = watchConfigFiles(given, log, (now) => used.push(now), refused, 20);
  // The watcher takes its first poll in the background, and misses a change made before that.
  await eventually(() => {
    writeFileSync(config, '{"maxCellMs": 99000}');
    return used.length > 0;
  });
  const uses = used.length;
  assert.equal(used[0], { limits: { maxCellMs: 99_000, kernelsPerUser: 3 } });
  writeFileSync(config, '{"maxCelMs": 5}');
  await eventually(() => lines.some((line) => line.includes('maxCelMs')));
  assert.is(used.length, uses);
  assert.match([...refused.values()].join(), /options\.json was refused: .*maxCelMs/);
  writeFileSync(config, '{}');
  await eventually(() => ![...refused.values()].join().includes(config));
  end();
  rmSync(folder, { recursive: true });
});

test.run();
