// time-limit: 900 s

import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { testWithPart } from '../../support/skip.ts';
import { scratchFolder } from '../../traces/scratch.ts';
import { missingServer, type Person, Server, SHARE_FILES } from '../install/server.ts';
import { assertPrinted, readSteps } from './page.ts';

async function follow(first: Server, second: Server): Promise<void> {
  await first.connect(second);
  await first.run(`${SHARE_FILES}; echo first >/etc/which
    nbos install --python /opt/lab/bin/python --url https://gpu.example.org:8443`);
  const [ann] = (await first.addPeople('ann')) as [Person];
  await first.cell(ann, 'import pathlib; x = bytes(5_000_000)');
  await first.run('mkdir /srv/disk; echo rows >/srv/disk/table');
  await first.run('echo KEY=1 >.env; ln -s /srv/disk disk', 'ann');
  assert.match((await first.try('nbos install --join h2')).output, 'a server of its own');
  assert.match((await second.try('nbos install --join h2')).output, 'needs an invitation');

  let printed = '';
  for (const step of readSteps('second-gpu-server.md')) {
    if (step.kind !== 'command') continue;
    if (step.line.includes('--join')) {
      const line = step.line.replace('…', /NBOS_INVITATION=(\S+)/.exec(printed)![1]!);
      assert.match(printed, line);
      assert.match((await second.try(line)).output, /does not see .*\/home\/shared and .*store/);
      printed = await second.run(`${SHARE_FILES}; echo second >/etc/which; ${line}`);
      await first.until('nbos hosts | grep "gpu2 *up"');
    } else printed = await first.run(step.line);
    assertPrinted(printed, step.shown);
  }

  const where = '# nbos: gpus=1\nprint(len(x), pathlib.Path("/etc/which").read_text())';
  await first.run('nbos quota ann --memory-mb 4000; nbos hosts drain h1 --wait 5min');
  assert.match(await first.cell(ann, where), '5000000 second');
  assert.not.match(await second.run('nbos install'), 'writing');

  await first.run('nbos hosts enable h1; nbos hosts drain gpu2 --wait 5min');
  const back = /To bring it back: (.*)/.exec(await second.run('nbos uninstall'))![1]!;
  assert.match((await second.try('nbos install')).output, 'would found a second site');
  await second.run(back);
  await first.until('nbos hosts | grep "gpu2 *drained"');
  await second.run('nbos uninstall');
  await first.run('systemctl restart nbos; nbos install');
  assert.match(await first.cell(ann, where), '5000000 first', 'the first server starts alone');
  await first.run('nbos hosts remove gpu2 && systemctl restart nbos && nbos install');
  assert.not.match(await first.run('nbos hosts'), 'gpu2');
  assert.match(await first.ask(ann, 'GET /api/contents/ann/.env'), 'KEY=1');
  assert.match(await first.ask(ann, 'GET /api/contents/ann/disk/table'), 'rows');

  await second.run(/echo NBOS_INVITATION=.*/.exec(await first.run('nbos invite'))![0]);
  await first.until('nbos hosts | grep "gpu2 *up"');
}

testWithPart(
  test,
  missingServer,
  'the tutorial works as printed, and a notebook moves to the second server and back',
  () => {
    const shape = { gpus: 1, mounted: scratchFolder() };
    return Server.use(shape, (first) =>
      Server.use({ ...shape, name: 'gpu2' }, (second) => follow(first, second)),
    );
  },
);

test.run();
