// time-limit: 600 s

import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { missingEngines } from '../../live/agent/container/engines.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingServer, type Person, Server } from './server.ts';

const ALLOCATE =
  "import os, torch; print(os.environ['USER'], 'got', len(torch.empty(6000 << 20, dtype=torch.uint8, device='cuda')) >> 20)";
const IS_PARKED = `nbos status --json | grep '"state": *"parked"'`;

/** Ann's 6 GB fit on the GPU of 8 GB only after Bob's idle 3 GB have given way. */
async function askForRoom(server: Server, flags: string): Promise<void> {
  await server.run(`echo 20000 >$LD_LIBRARY_PATH/../settings/park_mb_per_s; nbos install ${flags}`);
  const [ann, bob] = (await server.addPeople('ann bob')) as [Person, Person];
  await server.cell(bob, 'import tiny; model = tiny.load(3000)');
  for (const code of [`!python -c "${ALLOCATE}"`, ALLOCATE]) {
    for (const each of [bob, ann])
      assert.match(await server.cell(each, 'import tiny; tiny.step(); print(6 * 7)'), /^42$/m);
    assert.is.not((await server.try(IS_PARKED)).status, 0, 'both are on the GPU');
    assert.match(await server.cell(ann, `tiny.step()\n${code}`), 'ann got 6000');
    await server.until(IS_PARKED);
  }
  const openFiles = await server.cell(ann, '!ls -l /proc/$PPID/fd/');
  assert.match(openFiles, 'socket:');
  assert.not.match(openFiles, '/MANIFEST-', "the kernel has inherited the agent's Raft log");
}

testWithPart(test, missingServer, "a cell and its script get room under their user's account", () =>
  Server.use({ gpus: 1 }, (server) => askForRoom(server, '--python /opt/lab/bin/python')),
);

testWithPart(
  test,
  missingServer || missingEngines,
  'a cell and its script get GPU memory in a container of their account',
  () => Server.use({ gpus: 1, hasDocker: true }, (server) => askForRoom(server, '--docker')),
);

test.run();
