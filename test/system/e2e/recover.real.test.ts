import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from './parts.ts';
import { NO_POOL, System } from './system.ts';

const test = suite<Record<string, never>>('recover');

/** Two of three hosts are lost with their disks; variables live on in the third's log. */
async function recoverFrom(survivor: 'executor' | 'standby') {
  const system = await System.up([...NO_POOL, '--split']);
  try {
    const { client, id } = await system.notebook();
    await client.run('kept = {"a": 1}');
    await client.run('import os; big = os.urandom(300_000); mark = hash(big)');
    const { replicas, executor } = await system.until(
      'three replicas run',
      async () => {
        const kernel = await system.kernel(id);
        const ready = kernel.replicas.filter(({ process }) => process === 'ready');
        return ready.length === 3 && kernel;
      },
      40_000,
    );
    const refused = await system.nbos(['recover', id, '--from', replicas[0]!.id]);
    assert.is.not(refused.status, 0);
    assert.match(refused.stderr, /change-refused/);
    const kept = replicas.find((each) => (each.id === executor) === (survivor === 'executor'));
    const lost = replicas.filter((each) => each !== kept);
    const { hosts } = await system.status();
    for (const { host } of lost) {
      system.kill(hosts.find((each) => each.id === host)?.pid);
      rmSync(join(system.data, 'hosts', host), { recursive: true, force: true });
    }
    const waiting = client.execute('print(kept, hash(big) == mark)', { limitMs: 60_000 });
    await system.until('it has lost its majority', async () => {
      return (await system.kernel(id)).state === 'lost-quorum';
    });
    const behind = client.execute('pass', { limitMs: 60_000 });
    const empty = await system.until('the fourth host has a replacement', async () => {
      const { replicas, queue } = await system.kernel(id);
      const isTold = queue.length === 2 && queue[0]!.reason.includes('too few replicas');
      return isTold && replicas.find(({ role }) => role === 'learner');
    });
    assert.match((await system.nbos(['explain', id])).stdout, /first in line: .*too few replicas/);
    const mistaken = await system.nbos(['recover', id, '--from', empty.id]);
    assert.is.not(mistaken.status, 0);
    assert.match(mistaken.stderr, `--from ${kept!.id}`);
    const recovered = await system.nbos(['recover', id, '--from', kept!.id]);
    assert.is(recovered.status, 0, recovered.stderr);
    assert.match(recovered.stdout, new RegExp(`recovered from its replica on ${kept!.host}`));
    assert.not.match(recovered.stdout, 'cannot run');
    for (const { host } of lost) system.spawn(['agent', '--host', host, '--data', system.data]);
    const reply = await waiting.done;
    // It may have been on its way to a host that was lost: then nothing of it is kept.
    assert.match(`${reply['status']} ${reply['ename'] ?? ''}`, /^ok |^error ExecutorLost$/);
    await behind.done;
    const { text } = await client.run('print(kept, hash(big) == mark)');
    assert.is(text, "{'a': 1} True\n");
    await system.until(
      'three replicas run again',
      async () => {
        const kernel = await system.kernel(id);
        return kernel.replicas.filter(({ process }) => process === 'ready').length === 3;
      },
      60_000,
    );
  } finally {
    assert.equal(await system.stop(), [], 'processes left behind');
  }
}

for (const survivor of ['executor', 'standby'] as const)
  testWithPart(test, missingKernel, `nbos recover goes on from the ${survivor} alone`, () =>
    recoverFrom(survivor),
  );

testWithPart(
  test,
  missingKernel,
  'a host that returns keeps what the recovery lacked',
  async () => {
    const system = await System.up([...NO_POOL, '--split', '--hosts', '3', '--store', 'none']);
    const start = (host: string) => system.spawn(['agent', '--host', host, '--data', system.data]);
    try {
      const { client, id } = await system.notebook();
      await client.run('early = 1');
      const { replicas, executor } = await system.until('all have it', async () => {
        const kernel = await system.kernel(id);
        return kernel.replicas.every(({ process }) => process === 'ready') && kernel;
      });
      const behind = replicas.find((each) => each.id !== executor)!;
      const { hosts } = await system.status();
      const ahead = hosts.filter((host) => host.id !== behind.host);
      system.kill(hosts.find((host) => host.id === behind.host)!.pid);
      await client.run('late = bytearray(500_000)');
      for (const { pid } of ahead) system.kill(pid);
      const { pid } = start(behind.host);
      await system.until('only that host is up', async () =>
        (await system.status()).hosts.every((host) =>
          host.id === behind.host ? host.up && host.pid === pid : !host.up,
        ),
      );
      const recovered = await system.nbos(['recover', id, '--from', behind.id]);
      assert.is(recovered.status, 0, recovered.stderr);
      start(ahead[0]!.id);
      const copy = await system.until('the old log is a kernel', async () =>
        (await system.status()).kernels.find((each) => each.id !== id),
      );
      assert.match((await (await system.client(copy.id)).run('print(len(late))')).text, '500000');
      start(ahead[1]!.id);
      assert.match((await client.run('print("late" in globals())')).text, /^False$/m);
    } finally {
      assert.equal(await system.stop(), [], 'processes left behind');
    }
  },
);

test.run();
