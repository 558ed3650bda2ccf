import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { testWithPart } from '../../../support/skip.ts';
import type { NotebookClient } from '../../../system/e2e/notebook-client.ts';
import { System } from '../../../system/e2e/system.ts';
import { missingEngines, startEngines } from '../container/engines.ts';
import { missingDevices, pretendDevices } from './device-container.ts';

/** Says of each device whether it can be opened, and which are there for CUDA. */
function probe(paths: readonly string[]): string {
  return `
import errno, os
def opens(path):
    try:
        open(path, 'rb').close()
        return 'ok'
    except OSError as error:
        return errno.errorcode[error.errno]
print([opens(path) for path in ${JSON.stringify(paths)}], os.environ['CUDA_VISIBLE_DEVICES'])`;
}

async function printed(client: NotebookClient, code: string): Promise<string> {
  const { text, reply } = await client.run(code);
  assert.is(reply['status'], 'ok', JSON.stringify(reply));
  return text.trim();
}

testWithPart(
  test,
  missingEngines || missingDevices,
  'cells in containers have the devices of their lease, and give them up with their state kept',
  async () => {
    const devices = pretendDevices();
    const engines = await startEngines(1);
    let system: System | undefined;
    try {
      const { engine } = engines.all[0]!;
      const options = ['--hosts', '1', '--replicas', '1', '--workspace', engines.folder];
      const gpus = ['--take-gpus', 'always', '--gpu-device', ...devices.paths];
      system = await System.up([...options, '--docker', engine, ...gpus]);
      const [first] = (await system.status()).hosts;
      assert.is(first!.gpus, 2);
      assert.is(first!.unguardedGpus, undefined);
      const probeCode = probe(devices.paths);

      const one = await system.notebook({ KERNEL_GPUS: '1' });
      assert.is(await printed(one.client, probeCode), "['ok', 'EPERM'] 0");
      assert.is(await printed(one.client, probeCode), "['ok', 'EPERM'] 0", 'the same one again');
      assert.is(await printed(one.client, `# nbos: gpus=0${probeCode}`), "['EPERM', 'EPERM']");

      // Kept open between cells, until a kernel needs both.
      // Like CUDA's own descriptor, this one is opened by no call that would keep the process.
      const opens = `vars(os)['open']('${devices.paths[0]}', os.O_RDONLY)`;
      await printed(one.client, `state = 41\nkept = ${opens}`);
      const still = 'print(state + 1, os.path.exists(f"/proc/self/fd/{kept}"))';
      await new Promise((resolve) => setTimeout(resolve, 7_000));
      assert.is(await printed(one.client, `# nbos: gpus=0\n${still}`), '42 True');
      const two = await system.notebook({ KERNEL_GPUS: '2' });
      assert.is(await printed(two.client, probeCode), "['ok', 'ok'] 0,1");
      assert.is(await printed(one.client, '# nbos: gpus=0\nprint(state + 1)'), '42');
      const open = `print([f for f in os.listdir(D) if os.path.realpath(D + f) in ${JSON.stringify(devices.paths)}])`;
      assert.is(await printed(one.client, `# nbos: gpus=0\nD = '/proc/self/fd/'\n${open}`), '[]');
    } finally {
      const left = await system?.stop();
      devices.remove();
      assert.equal([...(left ?? []), ...(await engines.stop())], []);
    }
  },
);

test.run();
