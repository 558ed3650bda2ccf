// time-limit: 900 s

import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { missingServer, type Person, Server } from '../live/install/server.ts';
import { testWithPart } from '../skip.ts';
import { scratchFolder } from '../traces/scratch.ts';
import { assertPrinted, readSteps } from './page.ts';

const MOUNTS = `mkdir -p /mnt/{home,store} /var/lib/nbos/store
  mount --bind /mnt/home /home; mount --bind /mnt/store /var/lib/nbos/store`;

async function follow(first: Server, second: Server): Promise<void> {
  await first.connect(second);
  await first.run(`${MOUNTS}; echo first >/etc/which
    nbos install --python /opt/lab/bin/python --url https://gpu.example.org:8443`);
  await second.run(`${MOUNTS}; echo second >/etc/which`);
  const [ann] = (await first.addPeople('ann')) as [Person];
  await first.cell(ann, 'import pathlib; x = bytes(5_000_000)');
  assert.match((await first.try('nbos install --join h2')).output, 'a server of its own');
  assert.match((await second.try('nbos install --join h2')).output, 'needs an invitation');

  let printed = '';
  for (const step of readSteps('second-gpu-server.md')) {
    if (step.kind !== 'command') throw new Error('expected only commands');
    const line = step.line.slice('sudo '.length);
    if (line.includes('--join')) {
      printed = await second.run(line.replace('…', /NBOS_INVITATION=(\S+)/.exec(printed)![1]!));
      await first.until('nbos hosts | grep "h2 *up"');
    } else printed = await first.run(line);
    assertPrinted(printed, step.shown);
  }

  const where = '# nbos: gpus=1\nprint(len(x), pathlib.Path("/etc/which").read_text())';
  assert.match(await first.cell(ann, where), '5000000 first');
  await first.run('nbos migrate a.ipynb --to h2; nbos quota ann --memory-mb 4000');
  assert.match(await first.cell(ann, where), '5000000 second');
  assert.not.match(await second.run('nbos install'), 'writing');

  await first.run('nbos hosts drain h2');
  await first.until('nbos hosts | grep "h2 *drained"');
  await second.run('nbos uninstall');
  await first.run('systemctl restart nbos; nbos install');
  assert.match(await first.cell(ann, where), '5000000 first', 'the first server starts alone');
}

testWithPart(test, missingServer, 'as printed, and a notebook moves there and back', () => {
  const shape = { cards: 1, mounted: scratchFolder() };
  return Server.use(shape, (first) => Server.use(shape, (second) => follow(first, second)));
});

test.run();
