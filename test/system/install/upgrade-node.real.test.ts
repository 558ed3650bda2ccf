// time-limit: 1800 s

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { scratchFolder } from '../../traces/scratch.ts';
import { missingRelease } from '../operations/services.ts';
import { missingServer, type Person, Server, SHARE_FILES } from './server.ts';
import { installLastRelease, serviceVersions, upgradeHost } from './upgrades.ts';

const { version } = JSON.parse(readFileSync(join(PROJECT_ROOT, 'package.json'), 'utf8'));
const NEW = `${process.version} ${version}`;
const UNIT = '/etc/systemd/system/nbos.service';
const DEFINE = `import socket, numpy as np
def twice(x): return 2 * x
weights = np.arange(1_000_000)`;
const RECALL = 'print("has", twice(weights.sum()), socket.gethostname())';
const REPLAY = `nbos trace synthesize --sessions 2 --hours 1 --out trace
  nbos simulate --trace trace --out simulated
  nbos replay --trace trace --speed 600 --oversize clip --out replayed`;

/** Installs a site of two servers with the last release, as the tutorials describe. */
async function installSite(first: Server, second: Server): Promise<void> {
  await first.connect(second);
  for (const server of [first, second]) {
    await server.run(SHARE_FILES);
    await installLastRelease(server);
  }
  await first.run('nbos install --python /opt/lab/bin/python --url https://gpu.example.org:8443');
  await second.run((await first.run('nbos invite')).trim().split('\n').at(-1)!);
  await first.until('nbos hosts | grep "gpu2 *up"');
  for (const server of [first, second])
    assert.match(await serviceVersions(server), /^v20\.\S+ 0\.9\.0$/);
}

/** An edited unit is kept, so its paths stay those of the old Node and package. */
async function assertEditedUnitIsNamed(server: Server): Promise<void> {
  const { status, output } = await server.try(`cp ${UNIT} unit
    sed -i 's#"/usr/local/#"/usr/#g' ${UNIT}; nbos install`);
  assert.is.not(status, 0, output);
  assert.match(output, 'still starts /usr/bin/node');
  assert.match(output, '/usr/local/bin/node /usr/local/lib/node_modules/notebookos/');
  await server.run(`cp unit ${UNIT}; nbos install`);
}

async function upgradeSite(first: Server, second: Server): Promise<void> {
  await installSite(first, second);
  await first.run(REPLAY);
  const [ann, bob] = (await first.addPeople('ann bob')) as [Person, Person];
  for (const person of [ann, bob]) await first.cell(person, DEFINE);
  // Only the second server has two GPUs.
  assert.match(await first.cell(ann, `# nbos: gpus=2\n${RECALL}`), 'has 999999000000 gpu2');
  await first.run('nbos sleep bob/a.ipynb');
  await first.run(`cd /home/ann; NBOS_URL=https://gpu.example.org:8443 NBOS_TOKEN=${ann.link.split('=')[1]} \\
    NODE_EXTRA_CA_CERTS=/etc/nbos/cert.pem nbos run --gpus 0 -- echo from a job`);
  const [{ id: job }] = JSON.parse(await first.run('nbos jobs --json'));

  await upgradeHost(first, second, 'gpu2', '/usr/local/bin');
  assert.is(await serviceVersions(second), NEW);
  assert.match(await first.cell(ann, `# nbos: gpus=2\n${RECALL}`), 'has 999999000000 gpu2');
  await upgradeHost(first, first, 'h1', '/usr/local/bin');
  assert.is(await serviceVersions(first), NEW);

  await first.until('nbos hosts | grep "gpu2 *up"');
  for (const person of [ann, bob])
    assert.match(await first.cell(person, RECALL), 'has 999999000000');
  for (const run of ['simulated', 'replayed'])
    await first.run(`cp -r ${run} copy; rm -f copy/report.html; nbos report copy
      grep -q '<svg' copy/report.html; rm -r copy`);
  assert.match(await first.run(`nbos logs ${job}`), 'from a job');
  for (const server of [first, second]) await assertEditedUnitIsNamed(server);
}

testWithPart(
  test,
  missingServer || missingRelease,
  "the manual's steps move a running site to a Node in another directory",
  () => {
    const mounted = scratchFolder();
    return Server.use({ mounted, gpus: 1 }, (first) =>
      Server.use({ mounted, name: 'gpu2', gpus: 2 }, (second) => upgradeSite(first, second)),
    );
  },
);

test.run();
