// needs-registry

import { execFileSync, spawn } from 'node:child_process';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buffer, text } from 'node:stream/consumers';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { DEFAULT_IMAGE } from '../../../live/agent/container/container-constants.ts';
import { readLabInstallation } from '../../../live/gateway/server/lab/installation.ts';
import { BOOTSTRAP_BASE_IMAGE } from '../../../live/launch/image/bootstrap-base-image.ts';
import { LAB_PACKAGES } from '../../../live/launch/install/jupyterlab.ts';
import { JUPYTERLAB_VENV_FOLDER } from '../../../live/site/jupyterlab-paths.ts';
import { engineOf, MISSING, stopEngine } from '../../live/agent/container/container-kit.ts';
import { testWithPart } from '../../support/skip.ts';
import { packedCheckout, SECRET } from './checkout.ts';

const TAG = 'nbos-test/files';

/** The build context with a ready package, in place of the sources. */
const CONTEXT = 'tar -cz package*.json notebookos-*.tgz live/swarm/Dockerfile';

testWithPart(test, MISSING, 'keys that lie in a checkout do not get into an image', async () => {
  const folder = packedCheckout();
  const { docker } = await engineOf();
  try {
    const sent = execFileSync('sh', ['-c', CONTEXT], { cwd: folder, maxBuffer: 2 ** 28 });
    const contents = execFileSync('tar', ['-xzO'], { input: sent, maxBuffer: 2 ** 28 });
    assert.is(contents.indexOf(SECRET), -1);
    const tar = spawn('cat', { stdio: ['pipe', 'pipe', 'inherit'] });
    tar.stdin.end(sent);
    const answer = await docker.buildImage(tar.stdout, {
      t: TAG,
      dockerfile: 'live/swarm/Dockerfile',
      target: 'files',
      networkmode: 'none',
      buildargs: { BASE: BOOTSTRAP_BASE_IMAGE },
    });
    const said = await text(answer);
    assert.match(said, /Successfully tagged/, said);
    const container = await docker.createContainer({ Image: TAG, Cmd: ['true'] });
    const files = await container.getArchive({ path: '/opt/notebookos' });
    const all = await text(files);
    assert.match(all, /notebookos\/live\/helper\/nbos_helper\/install\.py/);
    assert.not.match(all, new RegExp(SECRET));
    await container.remove();
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
});

testWithPart(test, MISSING, 'the image has a JupyterLab where the gateway looks', async () => {
  const folder = packedCheckout();
  const { docker } = await engineOf();
  const build = async (packing: string, options: object): Promise<void> => {
    const { stdout } = spawn('sh', ['-c', packing], { cwd: folder });
    const said = await text(await docker.buildImage(stdout, { networkmode: 'none', ...options }));
    assert.match(said, /Successfully tagged/, said);
  };
  try {
    // The engine has no network, so its pip gets the wheels in its base image.
    const wheels = join(folder, 'wheels');
    execFileSync('python3', ['-m', 'pip', 'download', '--no-deps', '-d', wheels, ...LAB_PACKAGES]);
    const offline = 'USER 0\nCOPY . /wheels\nENV PIP_NO_INDEX=1 PIP_FIND_LINKS=/wheels';
    writeFileSync(join(wheels, 'Dockerfile'), `FROM ${DEFAULT_IMAGE}\n${offline}\n`);
    const buildargs = { BASE: BOOTSTRAP_BASE_IMAGE, PIP_BASE: 'nbos-test/pip' };
    await build('tar -cC wheels .', { t: buildargs.PIP_BASE });
    await build(CONTEXT, {
      t: TAG,
      dockerfile: 'live/swarm/Dockerfile',
      target: 'files-and-lab',
      buildargs,
    });
    const container = await docker.createContainer({ Image: TAG, Cmd: ['true'] });
    const input = await buffer(
      await container.getArchive({ path: `${JUPYTERLAB_VENV_FOLDER}/share` }),
    );
    await container.remove();
    execFileSync('tar', ['-xC', folder], { input });
    const { version, extensions } = await readLabInstallation(join(folder, 'share/jupyter'));
    assert.ok(LAB_PACKAGES.includes(`jupyterlab==${version}`));
    assert.equal(
      extensions.map(({ name }) => name),
      [
        '@bokeh/jupyter_bokeh',
        '@jupyter-widgets/jupyterlab-manager',
        'anywidget',
        'jupyter-matplotlib',
        'jupyterlab-plotly',
      ],
    );
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
});

test.after(stopEngine);
test.run();
