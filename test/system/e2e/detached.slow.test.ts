import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { readProcessStartTime } from '../../../live/agent/kernel/local/os-process.ts';
import { testWithPart } from '../../support/skip.ts';
import { NotebookClient } from './notebook-client.ts';
import { missingKernel } from './parts.ts';
import { LONG_HOST_TIMEOUT, System } from './system.ts';

const DAEMON = `import subprocess
print(int(subprocess.check_output('env -i setsid sleep 600 >/dev/null 2>&1 & echo $!', shell=True)))`;
const missing = missingKernel || (process.platform === 'linux' ? '' : 'there is no /proc');

testWithPart(test, missing, 'a daemon pins its kernel, and ends with it', async () => {
  const system = await System.up([
    '--hosts',
    '1',
    '--replicas',
    '1',
    '--trust-users',
    ...LONG_HOST_TIMEOUT,
  ]);
  const runs = async (pid: number): Promise<boolean> => (await readProcessStartTime(pid)) !== '';
  const daemons: number[] = [];
  const kernels: string[] = [];
  try {
    for (const name of ['ann', 'bob']) {
      const body = JSON.stringify({ name });
      const { token } = await system.json<{ token: string }>('/nbos/tokens', {
        method: 'POST',
        body,
      });
      const headers = { authorization: `token ${token}` };
      const made = await fetch(`${system.url}/api/kernels`, {
        method: 'POST',
        headers,
        body: '{}',
      });
      const { id } = (await made.json()) as { id: string };
      const client = await NotebookClient.open(system.url, token, id);
      const { text } = await client.run(DAEMON);
      daemons.push(Number.parseInt(text, 10));
      kernels.push(id);
      client.close(true);
      await system.until('the daemon pins its kernel', async () =>
        JSON.stringify(await system.kernel(id)).includes(`process ${daemons.at(-1)} `),
      );
    }
    assert.equal(await Promise.all(daemons.map(runs)), [true, true]);
    await system.json('/nbos/tokens/ann', { method: 'DELETE' });
    await system.until("ann's daemon has ended", async () => !(await runs(daemons[0]!)));
    assert.ok(await runs(daemons[1]!));
    await system.json(`/api/kernels/${kernels[1]}/restart`, { method: 'POST' });
    await system.until("bob's daemon has ended", async () => !(await runs(daemons[1]!)));
  } finally {
    for (const pid of daemons) if (await runs(pid)) system.kill(pid);
    assert.equal(await system.stop(), []);
  }
});

test.run();
