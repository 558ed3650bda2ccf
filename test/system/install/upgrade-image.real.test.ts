// time-limit: 2400 s
// needs-registry

import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { DEFAULT_IMAGE } from '../../../live/agent/container/container-constants.ts';
import { copyImage, missingEngines, startEngines } from '../../live/agent/container/engines.ts';
import { PROGRAM } from '../../support/program.ts';
import { testWithPart } from '../../support/skip.ts';
import { scratchFolder } from '../../traces/scratch.ts';
import { LAST_RELEASE, missingRelease } from '../operations/services.ts';
import { missingServer, type Person, Server, SHARE_FILES } from './server.ts';
import { installLastRelease, manualSteps, serviceVersions, upgradeHost } from './upgrades.ts';

const OLD_IMAGE = 'notebookos/kernel:1';
/** `mine` stands for a package from `%pip install`, which needs a network. */
const DEFINE = `import pathlib, site, socket, sys, numpy as np, pandas as pd
packages = pathlib.Path(site.getusersitepackages()); packages.mkdir(parents=True, exist_ok=True)
(packages / 'mine.py').write_text('class Thing: size = 7'); site.addsitedir(str(packages))
del packages
import mine
thing = mine.Thing(); weights = np.arange(1_000_000)
table = pd.DataFrame({'a': ['x', 'y'], 'b': [1, 2]})
def twice(x): return 2 * x
class Model:
    def total(self): return int(self.weights.sum())
model = Model(); model.weights = np.ones(5)`;
const VALUES =
  "print('on', '%d.%d' % sys.version_info[:2], weights.sum(), table.b.sum(), *table.a)";
const CODE = "print('code', twice(model.total()), thing.size, socket.gethostname())";

/**
 * Builds the images outside the servers, which have no network. Returns the data roots of engines
 * with the image that the last release builds, and with the one that this version makes of it.
 */
async function buildImages(): Promise<{ released: string; rebuilt: string }> {
  const engines = await startEngines(1, true, false);
  const builder = engines.all[0]!;
  const retag = async (from: string, to: string): Promise<void> => {
    const [repo, tag] = to.split(':') as [string, string];
    await builder.docker.getImage(from).tag({ repo, tag });
    await builder.docker.getImage(from).remove();
  };
  const buildWith = async (program: string): Promise<string> => {
    await builder.start({ prefix: [] });
    await retag(DEFAULT_IMAGE, 'hidden:1');
    const words = ['image', 'build', '--bootstrap', '--slim', '--json', '--engine', builder.engine];
    const { stdout } = await promisify(execFile)(process.execPath, [program, ...words]);
    const { image, built } = JSON.parse(stdout);
    assert.equal({ image, built }, { image: OLD_IMAGE, built: true });
    await retag('hidden:1', DEFAULT_IMAGE);
    await builder.stop();
    const copy = join(scratchFolder(), 'data');
    copyImage(copy, builder.dataRoot);
    return copy;
  };
  try {
    return { released: await buildWith(LAST_RELEASE), rebuilt: await buildWith(PROGRAM) };
  } finally {
    assert.equal(engines.stop(), []);
  }
}

/** Takes the manual's steps for changing the kernels' Python. */
async function changeImage(first: Server, second: Server, image: string): Promise<void> {
  await first.run(manualSteps('install --image')[0]!.replace(DEFAULT_IMAGE, image));
  for (const id of ['gpu2', 'h1']) await first.run(`nbos hosts drain ${id} --wait 12h`);
  for (const server of [first, second]) {
    await server.run('sudo nbos install && sudo systemctl restart nbos');
    await first.until('nbos hosts');
  }
  for (const id of ['h1', 'gpu2'])
    await first.until(`nbos hosts enable ${id}; nbos hosts | grep "${id} *up"`);
}

async function keepAndChangePython(first: Server, second: Server): Promise<void> {
  await first.connect(second);
  for (const server of [first, second]) await server.run(SHARE_FILES);
  await installLastRelease(first);
  await first.run('nbos install --docker --url https://gpu.example.org:8443');
  const [ann, bob] = (await first.addPeople('ann bob')) as [Person, Person];
  for (const person of [ann, bob]) assert.is(await first.cell(person, DEFINE), '');

  // This Node replaces the old one.
  await upgradeHost(first, first, 'h1', '/usr/bin');
  assert.match(await serviceVersions(first), new RegExp(`^${process.version} (?!0\\.9\\.)\\S+$`));
  const whole = /on 3\.11 499999500000 3 x y\ncode 10 7 /;
  assert.match(await first.cell(ann, `${VALUES}\n${CODE}`), whole);
  await second.run((await first.run('nbos invite')).trim().split('\n').at(-1)!);
  await first.until('nbos hosts | grep "gpu2 *up"');
  // Only the new server has two GPUs.
  assert.match(await first.cell(ann, `# nbos: gpus=2\n${VALUES}\n${CODE}`), whole);
  await first.run('nbos sleep bob/a.ipynb');

  await changeImage(first, second, DEFAULT_IMAGE);
  for (const person of [ann, bob]) {
    const stopped = await first.cell(person, VALUES);
    assert.match(stopped, 'StateChanged');
    for (const name of ['twice', 'Model', 'model', 'thing']) assert.match(stopped, `\`${name}\``);
    assert.match(stopped, /3\.11.*3\.15/);
    assert.match(await first.cell(person, VALUES), 'on 3.15 499999500000 3 x y');
    assert.match(await first.cell(person, 'twice(1)'), /Python 3\.11 compiled/);
  }
  const rerun = await first.cell(bob, `${DEFINE}\n${VALUES}\n${CODE}`);
  assert.match(rerun, /on 3\.15 499999500000 3 x y\ncode 10 7 /);

  // What did not load is still saved, also after cells have changed other variables.
  await first.cell(ann, 'later = weights[:3] + 1');
  await changeImage(first, second, OLD_IMAGE);
  // This cell takes the stop that reports the new process.
  await first.cell(ann, 'pass');
  const back = await first.cell(ann, `${VALUES}\n${CODE}\nprint(later)`);
  assert.match(back, whole);
  assert.match(back, '[1 2 3]');
}

testWithPart(
  test,
  missingServer || missingEngines || missingRelease,
  "a site of the last release keeps its image's Python, until the manual's steps change it",
  async () => {
    const { released, rebuilt } = await buildImages();
    const shape = { hasDocker: true, mounted: scratchFolder() };
    await Server.use({ ...shape, gpus: 1, images: released }, (first) =>
      Server.use({ ...shape, name: 'gpu2', gpus: 2, images: rebuilt }, (second) =>
        keepAndChangePython(first, second),
      ),
    );
  },
);

test.run();
