import { statSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { DEFAULT_IMAGE } from '../../../../live/agent/container/container-constants.ts';
import type { DoctorFinding } from '../../../../live/doctor/finding.ts';
import { testWithPart } from '../../../support/skip.ts';
import { missingEngines, startEngines, type TestEngines } from '../container/engines.ts';
import { ANN, BOB, checkOwnEnvironments, LAB, missingRoot, Site } from './site-kit.ts';

/** A site with accounts, two images and data sets, whose kernels are containers. */
const test = suite('accounts of containers');
const missing = missingRoot || missingEngines;
const IMAGE = 'notebookos/large:1';
let engines: TestEngines;
let site: Site;

test.before(async () => {
  if (missing !== '') return;
  engines = await startEngines(1);
  const { docker, engine } = engines.all[0]!;
  await docker.getImage(DEFAULT_IMAGE).tag({ repo: 'notebookos/large', tag: '1' });
  site = new Site();
  const file = site.describe({
    accounts: {},
    environments: { large: { image: IMAGE, memoryMb: 700, shmMb: 48 } },
    datasets: {
      pictures: { path: site.make('pictures', 0, 0, 0o777) },
      cache: {
        path: site.make('cache', 0, LAB, 0o770),
        writable: true,
        users: ['ann'],
        variable: 'HF_HOME',
      },
    },
  });
  await site.start(['--docker', engine, '--config', file, '--hosts', '1', '--replicas', '1']);
  for (const name of ['ann', 'bob']) await site.admit(name);
});
test.after(async () => {
  await site?.stop().finally(() => assert.equal(engines.stop(), []));
});

async function containersOf(uid: number) {
  const { docker } = engines.all[0]!;
  const listed = await docker.listContainers();
  const all = await Promise.all(listed.map(({ Id }) => docker.getContainer(Id).inspect()));
  return all.filter(({ Config }) => Config.User === `${uid}:${uid}`);
}

testWithPart(
  test,
  missing,
  'a container runs as its user, with the data sets and secrets of that user',
  async () => {
    await site.ask('ann', 'PUT', '/nbos/secrets/HF_TOKEN', { value: 'hf_0123456789' });
    site.make('home/ann/project', ANN, ANN, 0o700);
    const kernel = await site.kernel('ann', { path: 'ann/project/n.ipynb' });
    const facts = `[os.getuid(), sorted(set(os.getgroups())), os.getcwd(), sorted(os.listdir("/datasets")),
    os.environ["HF_HOME"], len(os.environ["HF_TOKEN"])]`;
    const cwd = join(site.homes, 'ann/project');
    const expected = [ANN, [ANN, LAB], cwd, ['cache', 'pictures'], '/datasets/cache', 13];
    assert.equal(await kernel.value(facts), expected);
    assert.is(
      await kernel.run('open("a", "w").close(); open("/datasets/cache/a", "w").close()'),
      '',
    );
    assert.is(statSync(join(cwd, 'a')).uid, ANN);
    const names = '[os.popen("whoami").read(), os.path.expanduser("~ann")]';
    assert.equal(await kernel.value(names), ['ann\n', join(site.homes, 'ann')]);
    assert.match(await kernel.run('open("/datasets/pictures/a", "w")'), /Read-only file system/);
    assert.not.match(JSON.stringify(await containersOf(ANN)), 'hf_0123456789');
    await kernel.run('large = bytes(range(256)) * 20_000');
    await kernel.sleep();
    assert.equal(await kernel.value(`[${facts}, len(large)]`), [expected, 5_120_000]);
  },
);

testWithPart(
  test,
  missing,
  'an environment has its image, limits and prewarmed containers',
  async () => {
    const first = await site.kernel('bob', { env: { KERNEL_IMAGE: IMAGE } });
    assert.is(first.spec, 'large');
    const facts =
      '[os.listdir("/datasets"), os.statvfs("/dev/shm").f_blocks * 4096 >> 20, "HF_TOKEN" in os.environ]';
    assert.equal(await first.value(facts), [['pictures'], 48, false]);
    const ready = await site.system.untilAvailable('one is prewarmed for its last user', async () =>
      (await containersOf(BOB)).find(({ Config, State }) => Config.Image === IMAGE && State.Paused),
    );
    assert.is(ready.HostConfig.Memory, 700 * 2 ** 20);
    const second = await site.kernel('bob', { name: 'large' });
    assert.is(await second.value('os.uname().nodename'), ready.Config.Hostname);
    const asked = await site.ask('bob', 'POST', '/api/kernels', {
      env: { KERNEL_IMAGE: 'mine:1' },
    });
    assert.is(asked.status, 400);
    assert.match(asked.body.hint, IMAGE);
  },
);

testWithPart(test, missing, 'a container has a home that is nested or a link', async () => {
  for (const [name, home] of [
    ['eve', 'home/physics/eve'],
    ['finn', 'disk2/f1'],
  ] as const) {
    await site.admit(name);
    assert.is(await (await site.kernel(name)).run('open("here", "w").close()'), '');
    assert.ok(statSync(join(site.folder, home, 'here')).isFile());
  }
});

testWithPart(test, missing, 'the doctor checks the three sections', async () => {
  const file = site.make(
    'checked.json',
    0,
    0,
    0o644,
    JSON.stringify({
      workspace: site.homes,
      docker: { engine: engines.all[0]!.engine, image: DEFAULT_IMAGE },
      accounts: {},
      environments: { large: { image: IMAGE }, odd: { image: IMAGE, python: '/no/python' } },
      datasets: { gone: { path: '/no/such' } },
    }),
  );
  const { stdout } = await site.system.nbos([
    'doctor',
    '--config',
    file,
    '--json',
    '--data',
    site.system.data,
  ]);
  const problems = (JSON.parse(stdout) as DoctorFinding[]).filter(
    ({ level, check }) =>
      level === 'problem' && /image|accounts|environments|data sets/.test(check),
  );
  assert.equal(
    problems.map(({ found }) => found.split(':')[0]),
    ['odd', 'gone'],
    stdout,
  );
});

testWithPart(test, missing, 'users bring their own environments', async () => {
  await checkOwnEnvironments(site, 'ann');
});

test.run();
