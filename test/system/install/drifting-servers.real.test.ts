// time-limit: 1500 s

import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { testWithPart } from '../../support/skip.ts';
import { scratchFolder } from '../../traces/scratch.ts';
import { missingServer, type Person, Server, SHARE_FILES } from './server.ts';

/** Only gpu2 has two GPUs. */
const ON_GPU2 = '# nbos: gpus=2';
/** The first server gets a copy of its own of the shared environment, with one more package. */
const ADD_PACKAGE = `site=$(/opt/lab/bin/python -c 'import site; print(site.getsitepackages()[0])')
  mkdir -p /run/added/{upper/coursekit-1.0.dist-info,work}
  mount -t overlay -o lowerdir=$site,upperdir=/run/added/upper,workdir=/run/added/work none $site`;

async function drift(first: Server, gpu2: Server): Promise<void> {
  await first.connect(gpu2);
  for (const each of [first, gpu2]) await each.run(SHARE_FILES);
  await first.run('nbos install --python /opt/lab/bin/python --url https://gpu.example.org:8443');
  const invited = await first.run('sudo nbos invite');
  assert.match(invited, 'each other on TCP port 7401');
  await gpu2.run(invited.trim().split('\n').at(-1)!);
  await first.until('nbos hosts | grep "gpu2 *up"');

  const [ann, bob] = (await first.addPeople('ann bob')) as [Person, Person];
  const uid = (await first.run('id -u bob')).trim();
  await gpu2.run(`useradd --uid ${uid} --gid users carl`);
  // A new notebook starts on the largest host, which refuses Bob.
  assert.match(await first.cell(bob, '!hostname; whoami'), /^gpu\s+bob\s*$/m);
  assert.match(await first.cell(ann, `${ON_GPU2}\n!hostname; whoami; id -gn`), /gpu2\s+ann\s+ann/);
  assert.match(await gpu2.run('chage --list ann'), /Account expires.*1970/);

  await first.run(ADD_PACKAGE);
  const doctor = await first.try('sudo nbos doctor');
  const refusal = `gpu2 starts no kernel for bob, whose uid ${uid} belongs to carl`;
  assert.match(doctor.output, refusal, doctor.output);
  assert.match(doctor.output, 'only h1 has coursekit-1.0');
  assert.is.not(doctor.status, 0);
  assert.match(await first.run('nbos status --json'), /"problems".*belongs to carl/s);

  await gpu2.run('usermod --uid 5000 carl');
  await first.until('! nbos hosts | grep carl');
  assert.match(await first.cell(bob, `${ON_GPU2}\n!hostname; whoami`), /gpu2\s+bob/);
}

testWithPart(
  test,
  missingServer,
  'a joined server creates accounts, refuses a uid of its own, and reports a missing package',
  () => {
    const mounted = scratchFolder();
    return Server.use({ mounted, gpus: 1 }, (first) =>
      Server.use({ mounted, name: 'gpu2', gpus: 2 }, (gpu2) => drift(first, gpu2)),
    );
  },
);

test.run();
