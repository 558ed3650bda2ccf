import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { INTER_CONTAINER_OPTION } from '../../../../live/protocol/grants/docker-network-isolation.ts';
import { testWithPart } from '../../../support/skip.ts';
import { NO_POOL } from '../../../system/e2e/system.ts';
import { missingRoot, Site } from '../grants/site-kit.ts';
import { missingEngines, startEngines, type TestEngines } from './engines.ts';

const missing = missingRoot || missingEngines;
let engines: TestEngines;
let site: Site;

test.before(async () => {
  if (missing !== '') return;
  engines = await startEngines(1, true, false);
  const machine = engines.all[0]!;
  await machine.start({ hasFirewall: true });
  await machine.docker.createNetwork({ Name: 'open' });
  await machine.docker.createNetwork({
    Name: 'apart',
    Options: { [INTER_CONTAINER_OPTION]: 'false' },
  });
});
test.after.each(() => site?.stop());
test.after(() => assert.equal(engines?.stop() ?? [], []));

function start(network: string): Promise<void> {
  const docker = ['--docker', engines.all[0]!.engine, '--network', network];
  return site.start([
    ...docker,
    '--config',
    site.describe({ accounts: {} }),
    '--hosts',
    '1',
    ...NO_POOL,
  ]);
}

/** What Bob's cell says when it connects to a server of Ann's kernel. */
async function visitAnn(): Promise<string> {
  for (const name of ['ann', 'bob']) await site.admit(name);
  const [ann, bob] = [await site.kernel('ann'), await site.kernel('bob')];
  await ann.run('import socket; server = socket.create_server(("", 6006))');
  const address = await ann.value('socket.gethostbyname(socket.gethostname())');
  return bob.run(
    `import socket; socket.create_connection(("${address}", 6006), 2).close(); print("reached")`,
  );
}

testWithPart(test, missing, 'a missing network nbos is created, also after a prune', async () => {
  const { docker } = engines.all[0]!;
  site = new Site();
  await start('nbos');
  await docker.getNetwork('nbos').remove();
  assert.match(await visitAnn(), /^TimeoutError/);
});

testWithPart(test, missing, 'the advised network keeps users apart', async () => {
  site = new Site();
  await start('apart');
  assert.match(await visitAnn(), /^TimeoutError/);
});

testWithPart(test, missing, 'an open network gets no second user', async () => {
  site = new Site();
  await start('open');
  const { status, body } = await site.ask('admin', 'POST', '/nbos/tokens', { name: 'ann' });
  assert.is(status, 403);
  assert.match(body.hint, `docker network create -o ${INTER_CONTAINER_OPTION}=false`);
});

test.run();
