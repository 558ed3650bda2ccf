import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { findKernelSpecs } from '../../../live/agent/kernel/environment/kernelspecs.ts';
import { createKernelspecReloader } from '../../../live/launch/kernelspec-reload.ts';

test('a kernelspec that is installed while the system runs is offered', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-specs-'));
  const [path, version, resources] = ['/usr/bin/python3', '3.11.2', folder];
  const python = { path, version, resources, prefix: folder, ipykernel: '6', userSite: '' };
  let now = 0;
  let isReadable = true;
  const find = () =>
    isReadable
      ? findKernelSpecs(python, { JUPYTER_PATH: folder, HOME: folder })
      : Promise.reject(new Error('no such folder'));
  const specs = createKernelspecReloader(await find(), find, pino({ level: 'silent' }), () => now);
  const isThere = async (): Promise<boolean> => (await specs()).specs['fresh-one'] !== undefined;
  mkdirSync(join(folder, 'kernels', 'fresh-one'), { recursive: true });
  const spec = { argv: ['sh', '{connection_file}'], display_name: 'Fresh', language: 'sh' };
  writeFileSync(join(folder, 'kernels', 'fresh-one', 'kernel.json'), JSON.stringify(spec));
  assert.not(await isThere(), 'asked again and again, the folders are not read each time');
  now = 1_000;
  assert.ok(await isThere());
  isReadable = false;
  now = 2_000;
  assert.ok(await isThere(), 'the last ones count');
  rmSync(folder, { recursive: true });
});

test.run();
