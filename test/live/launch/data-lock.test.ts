import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { NbosError } from '../../../core/errors.ts';
import { lockDataFolder } from '../../../live/launch/data-lock.ts';

const data = mkdtempSync(join(tmpdir(), 'nbos-lock-'));
test.after(() => rmSync(data, { recursive: true }));

test('lockDataFolder takes over a damaged lock, and still refuses a second gateway', async () => {
  for (const damaged of ['CURRENT', 'MANIFEST'])
    for (const content of ['', 'noise']) {
      await (await lockDataFolder(data))();
      for (const name of readdirSync(join(data, 'lock')))
        if (name.startsWith(damaged)) writeFileSync(join(data, 'lock', name), content);
      const unlock = await lockDataFolder(data);
      assert.is(await lockDataFolder(data).catch(({ code }: NbosError) => code), 'data-locked');
      await unlock();
    }
});

test.run();
