import { readdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { DEFAULT_IMAGE } from '../../../../live/agent/container/container-constants.ts';
import { BOOTSTRAP_BASE_IMAGE } from '../../../../live/launch/image/bootstrap-base-image.ts';
import { refuses, works } from '../../../cli/nbos.ts';
import { testWithPart } from '../../../support/skip.ts';
import { missingEngines, startEngines, type TestEngine, type TestEngines } from './engines.ts';

/** `nbos image build` on an engine that has the image already and reaches no registry. */
const test = suite('image');
let engines: TestEngines;
let machine: TestEngine;

test.before(async () => {
  if (missingEngines !== '') return;
  engines = await startEngines(1);
  machine = engines.all[0]!;
});

test.after(() => {
  if (missingEngines === '') assert.equal(engines.stop(), []);
});

function live(name: string, body: () => Promise<void>): void {
  testWithPart(test, missingEngines, name, body);
}

function build(...words: string[]): string[] {
  return ['image', 'build', '--engine', machine.engine, ...words];
}

/** All that a build can leave behind: images, containers, folders. */
async function traces() {
  const [images, containers] = [
    await machine.docker.listImages(),
    await machine.docker.listContainers({ all: true }),
  ];
  return {
    images: images.flatMap(({ RepoTags, Id }) => RepoTags ?? [Id]).sort(),
    containers: containers.map(({ Id }) => Id),
    folders: readdirSync(tmpdir()).filter((name) => name.startsWith('nbos-base-')),
  };
}

live('an image of the same recipe is not built again', async () => {
  const { built, image } = JSON.parse(works(build('--bootstrap', '--slim', '--json')));
  assert.equal({ built, image }, { built: false, image: DEFAULT_IMAGE });
});

live(
  'nbos image build without a registry suggests --bootstrap and leaves nothing behind',
  async () => {
    const before = await traces();
    refuses(build('--quiet', '--tag', 'other:1'), /image-failed: .*no registry .*--bootstrap/);
    refuses(build('--quiet', '--tag', 'other:1', '--base', 'nosuch:1'), /image-failed: .*nosuch/);
    assert.equal(await traces(), before);
  },
);

live("the image's tracebacks show no colour codes as text", async () => {
  const cell = `from jupyter_client.manager import start_new_kernel
manager, client = start_new_kernel()
reply = client.execute_interactive('def f(): return 1 / 0\\nf()', output_hook=id)
manager.shutdown_kernel(now=True)
text = ''.join(reply['content']['traceback'])
assert 'ZeroDivisionError' in text and '^[' not in text, text`;
  const options = { HostConfig: { NetworkMode: 'none' } };
  const words = ['python3', '-c', cell];
  const [ended, container] = await machine.docker.run(
    DEFAULT_IMAGE,
    words,
    process.stderr,
    options,
  );
  await container.remove();
  assert.is(ended.StatusCode, 0);
});

live('nbos image build reports a failed step with its last output', async () => {
  const before = await traces();
  // Whoever runs in that one is not root.
  const words = build('--quiet', '--tag', 'other:1', '--base', DEFAULT_IMAGE);
  refuses(words, /image-failed: .*Permission denied.*non-zero code/);
  assert.equal(await traces(), before);
});

live('nbos image build --bootstrap says how to install a missing debootstrap', async () => {
  await machine.docker.getImage(BOOTSTRAP_BASE_IMAGE).remove();
  const before = await traces();
  const { PATH } = process.env;
  process.env['PATH'] = engines.folder;
  try {
    refuses(
      build('--quiet', '--tag', 'other:1', '--bootstrap'),
      /image-failed: .*no debootstrap.*apt install debootstrap/,
    );
  } finally {
    process.env['PATH'] = PATH;
  }
  assert.equal(await traces(), before);
});

live('nbos image build refuses an invalid tag or engine address', async () => {
  refuses(build('--tag', 'Upper:1'), /usage: --tag/);
  refuses(build('--bootstrap', '--base', 'debian:12'), /usage: --bootstrap/);
  refuses(['image', 'build', '--engine', 'nowhere'], /usage: .*unix:\/\//);
  refuses(['image', 'build', '--engine', `unix://${engines.folder}/none`], /engine-absent/);
});

test.run();
