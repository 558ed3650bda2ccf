// own-network
// time-limit: 900 s
import { globSync } from 'node:fs';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { DEFAULT_IMAGE } from '../../../live/agent/container/container-constants.ts';
import {
  missingEngines,
  startEngines,
  type TestEngines,
} from '../../live/agent/container/engines.ts';
import { testWithPart } from '../../support/skip.ts';
import { GIT_CHECK, LAUNCHED_PROGRAMS } from './extension-checks.ts';
import { EXTENSIONS, ExtensionSite, missingExtensions } from './extension-site.ts';

const test = suite('server extensions in containers');
const missing = missingExtensions || missingEngines;
const IMAGE = 'notebookos/extensions';
/** The tests' engine has no network for pip, so the image finds the packages in a data set. */
const ADD_PACKAGES = `import site; open(site.getsitepackages()[0] + '/x.pth', 'w').write('/datasets/packages')`;
let engines: TestEngines;
let site: ExtensionSite;

test.before(async () => {
  if (missing) return;
  engines = await startEngines(1);
  const { docker, engine } = engines.all[0]!;
  const Cmd = ['python3', '-c', ADD_PACKAGES];
  const container = await docker.createContainer({
    Image: DEFAULT_IMAGE,
    User: '0',
    Cmd,
    NetworkDisabled: true,
  });
  await container.start();
  await container.wait();
  await container.commit({ repo: IMAGE, tag: '1' });
  await container.remove();
  site = new ExtensionSite();
  const datasets = { packages: { path: globSync(`${EXTENSIONS}/lib/*/site-packages`)[0] } };
  await site.open(['--docker', engine, '--image', `${IMAGE}:1`, '--jupyterlab', EXTENSIONS], {
    datasets,
  });
});
test.after(async () => {
  await site?.stop().finally(() => assert.equal(engines.stop(), []));
});

testWithPart(test, missing, 'the Git panel works', () => site.check(() => GIT_CHECK.run(site)));

testWithPart(test, missing, 'a program may use a port, which only its container has', async () => {
  site.put('bob', '.jupyter/jupyter_server_config.py', LAUNCHED_PROGRAMS);
  const headers = { authorization: `token ${site.tokenOf('bob')}` };
  assert.match(
    await (await fetch(`${site.system.url}/exposed/`, { headers })).text(),
    'Directory listing',
  );
});

test.run();
