import { spawnSync } from 'node:child_process';
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { launchChromium, missingChromium } from '../../../support/chromium.ts';
import { testWithPart } from '../../../support/skip.ts';
import { System } from '../../../system/e2e/system.ts';

/** An nvidia-smi with two GPUs; those that `lost` names have fallen off the bus. */
const DRIVER = `#!/bin/sh
cd "$(dirname "$0")"
case "$1" in
--query-gpu=uuid,pci*) while read -r at; do
  grep -q "^$at$" lost && well='[GPU is lost], [N/A], [N/A]' || well='41, P0, None'
  echo "GPU-$at, 00000000:$at:00.0, $well"
done < cards ;;
--query-gpu=index*) while read -r at; do
  echo "$at, GPU-$at, 00000000:$at:00.0, 16000, Pretend card"
done < cards ;;
esac
`;

const missing = (process.getuid?.() === 0 ? '' : 'device files need root') || missingChromium;

/** What the page says of a GPU that is out of use. */
async function shownOnPage({ url, token }: System): Promise<string | null> {
  const browser = await launchChromium();
  try {
    const page = await browser.newPage();
    await page.goto(`${url}/?token=${token}`);
    return await page.locator('.host .gpu.excluded').getAttribute('title');
  } finally {
    await browser.close();
  }
}

testWithPart(test, missing, 'a card that is lost ends its cell and comes back', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-lost-'));
  // Numbers that no GPU has: their device files are made here.
  const first = 20 + (process.pid % 30) * 2;
  const gpus = [first, first + 1];
  const nodes = gpus.map((gpu) => `/dev/nvidia${gpu}`);
  const path = process.env['PATH'];
  const lose = (lost: readonly number[]): void => writeFileSync(join(folder, 'lost'), lost.join());
  writeFileSync(join(folder, 'cards'), gpus.map((gpu) => `${gpu}\n`).join(''));
  writeFileSync(join(folder, 'nvidia-smi'), DRIVER);
  chmodSync(join(folder, 'nvidia-smi'), 0o755);
  lose([]);
  let system: System | undefined;
  try {
    for (const node of nodes) assert.is(spawnSync('mknod', [node, 'c', '1', '3']).status, 0, node);
    process.env['PATH'] = [folder, path].join(delimiter);
    const hosts = [
      '--hosts',
      '1',
      '--replicas',
      '1',
      '--take-gpus',
      'always',
      '--gpu-device',
      'nvidia',
    ];
    system = await System.up([...hosts, '--set', 'gpuCheckMs=300']);
    const { client } = await system.notebook({ KERNEL_GPUS: '1' });
    const probeCode = 'import os; print(os.environ["CUDA_VISIBLE_DEVICES"])';
    const gpu = Number((await client.run(probeCode)).text);
    assert.ok(gpus.includes(gpu), `${gpu}`);
    const running = client.run('kept = 1\nprint("runs")\nimport time; time.sleep(600)');
    await system.until('the cell runs', async () => {
      const [kernel] = (await system!.status()).kernels;
      return kernel?.state === 'busy';
    });
    lose([gpu]);
    const { reply } = await running;
    const at = gpus.indexOf(gpu);
    const said = new RegExp(`GPU ${at} of h1 failed \\(nvidia-smi says .GPU is lost.\\) while`);
    assert.match(String(reply['evalue']), said);
    const { stdout } = await system.nbos(['hosts']);
    assert.match(stdout, `GPU ${at} is out of use: nvidia-smi says [GPU is lost]`);
    const shown = /^GPU \d of h1: out of use\. GPU \d is out of use: nvidia-smi says/;
    assert.match(String(await shownOnPage(system)), shown);
    assert.is(Number((await client.run(probeCode)).text), gpus[1 - at], 'the other card');
    lose([]);
    await system.until('the card is back', async () => {
      const [host] = (await system!.status()).hosts;
      return host?.excludedGpus === undefined;
    });
  } finally {
    process.env['PATH'] = path;
    const left = await system?.stop();
    for (const node of nodes) rmSync(node, { force: true });
    rmSync(folder, { recursive: true, force: true });
    assert.equal(left ?? [], [], 'processes left behind');
  }
});

test.run();
