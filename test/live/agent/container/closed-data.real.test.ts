// time-limit: 600 s
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { DEFAULT_IMAGE } from '../../../../live/agent/container/container-constants.ts';
import type { DoctorFinding } from '../../../../live/doctor/finding.ts';
import { PROGRAM } from '../../../support/program.ts';
import { PROJECT_ROOT, testWithPart } from '../../../support/skip.ts';
import { System } from '../../../system/e2e/system.ts';
import { missingEngines, startEngines } from './engines.ts';
import { giveToKernels } from './kernel-user.ts';

const RELEASE = join(PROJECT_ROOT, '.cache', 'release', 'dist', 'cli', 'main.js');
const missingRelease = existsSync(RELEASE)
  ? ''
  : `${RELEASE} is missing; .ci/install release builds it`;
/** `large` travels as a file, and `small` inside the cell's reply. */
const DEFINE = 'small = 41; large = bytearray(range(256)) * 4096';
const CHECK = 'print(small, large == bytearray(range(256)) * 4096)';

/**
 * A site with one host whose data directory lies below a new directory of mode 700 in `parent`.
 * `flags` name its engine and its workspace.
 */
async function withSite(parent: string, use: (system: System, flags: string[]) => Promise<void>) {
  const engines = await startEngines(1);
  const closed = mkdtempSync(join(parent, 'nbos-test-'));
  const system = System.on(join(closed, 'data'));
  try {
    const workspace = join(engines.folder, 'workspace');
    mkdirSync(workspace);
    giveToKernels(workspace);
    await use(system, ['--docker', engines.all[0]!.engine, '--workspace', workspace]);
  } finally {
    await system.stop();
    rmSync(closed, { recursive: true, force: true });
    assert.equal(engines.stop(), []);
  }
}

const UP = ['up', '--port', '0', '--hosts', '1', '--replicas', '1'];

async function assertSurvivesSleep(system: System, kernel: string): Promise<void> {
  const slept = await system.nbos(['sleep', kernel]);
  assert.is(slept.status, 0, slept.stderr);
  await system.until('it sleeps', async () => (await system.kernel(kernel)).state === 'asleep');
  assert.is((await (await system.client(kernel)).run(CHECK)).text, '41 True\n');
}

// Root's default data directory is below /root, which is closed in the kernel's image too.
testWithPart(test, missingEngines, 'variables are saved with the data directory below /root', () =>
  withSite('/root', async (system, flags) => {
    const doctor = await system.nbos(
      ['doctor', '--json', '--data', system.data, ...flags],
      240_000,
    );
    const findings = (JSON.parse(doctor.stdout) as DoctorFinding[]).filter(
      ({ check }) => check === 'recording',
    );
    assert.equal(
      findings.map(({ level }) => level),
      ['ok'],
      doctor.stdout,
    );
    assert.equal(readdirSync(join(system.data, '..')), [], 'the doctor leaves nothing');

    await system.start([...UP, ...flags]);
    const { id, client } = await system.notebook();
    assert.is((await client.run(DEFINE)).text, '');
    await assertSurvivesSleep(system, id);
  }),
);

testWithPart(
  test,
  missingEngines || missingRelease,
  'a kernel that the last release started in a container keeps its variables',
  () =>
    withSite('/var/tmp', async (system, flags) => {
      system.program = RELEASE;
      await system.start([...UP, ...flags, '--image', DEFAULT_IMAGE]);
      const { id, client } = await system.notebook();
      await client.run(DEFINE);
      system.program = PROGRAM;
      await system.again([]);
      const reopened = await system.untilAvailable('the kernel is known', () => system.client(id));
      assert.is((await reopened.run(CHECK)).text, '41 True\n');
      await assertSurvivesSleep(system, id);
    }),
);

test.run();
