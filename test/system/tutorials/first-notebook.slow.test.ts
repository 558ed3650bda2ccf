// needs-debugger
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { EffectiveSettings } from '../../../live/protocol/api/admin-types.ts';
import { ownCache } from '../../support/own-cache.ts';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { missingKernel } from '../e2e/parts.ts';
import { LONG_HOST_TIMEOUT, System } from '../e2e/system.ts';
import { assertPrinted, nbosArguments, readSteps } from './page.ts';

ownCache();
const test = suite('the first notebook');
const [start, ...steps] = readSteps('first-notebook.md');
const workspace = mkdtempSync(join(tmpdir(), 'nbos-tutorial-'));
const system = System.on(mkdtempSync(join(tmpdir(), 'nbos-test-')));
process.env['JUPYTER_DATA_DIR'] = join(workspace, '.jupyter');

test.before(async () => {
  if (missingKernel) return;
  if (start?.kind !== 'command') throw new Error('the tutorial must begin with nbos up');
  await system.start([
    ...nbosArguments(start.line.replace(/ --data \S+/, '')),
    '--workspace',
    workspace,
    ...LONG_HOST_TIMEOUT,
  ]);
});

test.after(async () => {
  const left = await system.stop();
  rmSync(workspace, { recursive: true });
  assert.equal(left, [], 'left behind');
});

/** Waits for what happens while the reader reads on: all replicas start, and verify the cell. */
function untilSaved(id: string): Promise<boolean> {
  return system.until('the variables are saved on three hosts', async () => {
    const { replicas, saving } = await system.kernel(id);
    const isReady = replicas.length === 3 && replicas.every((each) => each.process === 'ready');
    return isReady && saving?.state === 'saved';
  });
}

async function killExecutorHost(id: string): Promise<void> {
  const { replicas, executor } = await system.kernel(id);
  const { host } = replicas.find((replica) => replica.id === executor)!;
  system.kill((await system.status()).hosts.find((each) => each.id === host)?.pid);
  const isReplaced = async (): Promise<boolean> =>
    (await system.kernel(id)).replicas.every((replica) => replica.host !== host);
  await system.until('the lost replica is replaced', isReplaced, 120_000);
}

/** Drops what differs between runs: kernel ids, and the rows of a table. */
function stable(output: string): string {
  return output.split('\n---')[0]!.replaceAll(/\b[0-9a-f]{8}[0-9a-f-]*/g, 'ID');
}

testWithPart(
  test,
  missingKernel,
  'the reference gives the defaults of a running nbos up',
  async () => {
    const plain = System.on(mkdtempSync(join(tmpdir(), 'nbos-test-')));
    await plain.start(['up', '--port', '0', '--workspace', workspace]);
    const { settings } = await plain
      .json<EffectiveSettings>('/nbos/settings')
      .finally(() => plain.stop());
    // The gateway lists the options that differ from their general defaults.
    const used = new Map(settings.map((each) => [each.siteName?.replace('gateway.', ''), each]));
    const page = readFileSync(join(PROJECT_ROOT, 'docs/reference/options.md'), 'utf8');
    const rows = [...page.matchAll(/^`(\w+)=(.*?)`(?: \(nbos up: `(.*?)`\))?/gm)];
    assert.ok(rows.length > 100);
    for (const [, name, general, ofUp = general] of rows) {
      const setting = used.get(name);
      if (setting?.from !== 'flag') assert.is(ofUp, String(setting?.value ?? general), name);
    }
  },
);

testWithPart(
  test,
  missingKernel,
  'the cells and commands of the first-notebook tutorial print what it shows',
  async () => {
    writeFileSync(join(workspace, 'train.ipynb'), '{}');
    const { id, client } = await system.notebook({ JPY_SESSION_NAME: 'train.ipynb' });
    let hasRun = false;
    for (const step of steps) {
      if (step.kind === 'file') throw new Error('this tutorial has no files');
      if (step.kind === 'cell') {
        const { reply, text } = await client.run(step.code);
        assert.is(reply['status'], 'ok', text);
        // Whether a notice appears, and the time that it gives, depend on the machine's load.
        assertPrinted(text, step.shown.replaceAll(/^NotebookOS: .*\n/gm, ''));
        hasRun = true;
        continue;
      }
      if (hasRun) await untilSaved(id);
      if (step.line.startsWith('kill -9 ')) await killExecutorHost(id);
      else {
        const { status, stdout, stderr } = await system.nbos(nbosArguments(step.line));
        assert.is(status, 0, `${step.line}: ${stderr}`);
        assertPrinted(stable(stdout), stable(step.shown));
      }
    }
  },
);

test.run();
