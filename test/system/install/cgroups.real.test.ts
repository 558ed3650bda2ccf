// time-limit: 1200 s
// runs-last
// The neighbour overloads the machine.

import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { testWithPart } from '../../support/skip.ts';
import { cpuShareOf, GREEDY, spinning } from './neighbours.ts';
import { missingServer, type Person, Server } from './server.ts';

/** Uses this machine's version of cgroups. The nightly run repeats it on v2, with test/support/vm/run. */

const LARGE = 'len(b"x" * 700_000_000)';
const OVER_LIMIT = /limit for all your notebooks.*600 MB/;
const HOLDING = `# nbos: gpus=0
import os, time
def hold(data):
    print('holding', flush=True)
    while not os.path.exists('go'): time.sleep(0.1)
    print('kept', len(data))
hold(b'x' * 250_000_000)`;

async function limitMemory(server: Server, max: Person): Promise<void> {
  await server.run('nbos quota max --memory-mb 600');
  const greedy = server.cell(max, GREEDY);
  await server.until('grep "your limit of 600 MB" max.a');
  assert.match(await server.run('nbos users; touch /home/max/go'), /^max .* \d{3} of 600/m);
  assert.match(await greedy, /workers [4-8]$/m);
  assert.match(await server.cell(max, LARGE), OVER_LIMIT);
  // These strings fit into the limit, but not together with their pickle.
  await server.cell(max, 'rows = [str(n) * 8 for n in range(3_000_000)]');
  await server.until('nbos status --json | grep "too little memory is free to save"');
  assert.match(await server.cell(max, 'print(len(rows)); del rows'), '3000000');
  await server.run('nbos quota max --memory-mb default');
  await server.until(
    `! grep -rx ${600 * 2 ** 20} /sys/fs/cgroup --include 'memory.limit*' --include memory.max`,
  );
  const unlimited = await server.cell(max, LARGE);
  assert.match(unlimited, '700000000');
}

/** Ann has the largest process, but Max has the most memory. */
async function exhaustMemory(server: Server, ann: Person, max: Person): Promise<void> {
  await server.run(`rm /home/max/go; systemctl set-property nbos MemoryMax=2G MemorySwapMax=0`);
  const holding = server.cell(ann, HOLDING);
  await server.until('grep holding ann.a');
  const greedy = server.cell(max, GREEDY);
  await server.until('grep "killed for lack of memory" max.a');
  await server.run('touch /home/{ann,max}/go');
  await greedy;
  assert.match(await holding, 'kept 250000000');
  assert.not.match(await holding, 'lack of memory');
}

async function shareCpu(server: Server, ann: Person, max: Person): Promise<void> {
  await server.cell(max, spinning(9));
  await server.cell(ann, spinning(1));
  const equal = await cpuShareOf(server, 'max', 'ann');
  assert.ok(equal > 0.3 && equal < 0.7, `nine loops beside one got the share ${equal}`);
  await server.run('nbos quota max --cpus 0.01');
  await server.until(`grep -rw 1000 /sys/fs/cgroup --include 'cpu.cfs_quota*' --include cpu.max`);
  assert.ok((await cpuShareOf(server, 'max', 'ann')) < 0.25);
}

/** The new agent finds the cgroups that the old one has arranged. */
async function crashService(server: Server, max: Person): Promise<void> {
  await server.run(`nbos quota max --cpus default --memory-mb 600
    systemctl kill --kill-whom=main --signal=KILL nbos`);
  await server.until('! pgrep sha1sum');
  await server.until('nbos status');
  assert.match(await server.cell(max, LARGE, 'b'), OVER_LIMIT);
}

testWithPart(test, missingServer, 'users get equal shares and limits of CPU and memory', () =>
  Server.use({ gpus: 1 }, async (server) => {
    await server.run('nbos install --python /opt/lab/bin/python');
    const [ann, max] = (await server.addPeople('ann max')) as [Person, Person];
    await limitMemory(server, max);
    await exhaustMemory(server, ann, max);
    await shareCpu(server, ann, max);
    await crashService(server, max);
  }),
);

test.run();
