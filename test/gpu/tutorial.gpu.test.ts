// time-limit: 600 s
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { textOf } from '../system/e2e/notebook-client.ts';
import { LONG_HOST_TIMEOUT, System } from '../system/e2e/system.ts';
import { assertPrinted, nbosArguments, readSteps } from '../system/tutorials/page.ts';
import { pythonWithTorch } from './device.ts';
import { CELL_MS, onPretend } from './one-host.ts';

const steps = readSteps('sharing-a-gpu.md');
const commands = steps.filter((step) => step.kind === 'command');
const cells = steps.filter((step) => step.kind === 'cell');

/** Drops sizes and times. */
function stable(text: string): string {
  return text.replaceAll(/(\d+ min )?\d+(\.\d+)?( ?(s|min)\b)?/g, 'N');
}

onPretend(test, 'the tutorial on sharing a GPU gives the output that it shows', async () => {
  const workspace = mkdtempSync(join(tmpdir(), 'nbos-tutorial-'));
  const system = System.on(mkdtempSync(join(tmpdir(), 'nbos-test-')));
  const place = ['--workspace', workspace, '--python', await pythonWithTorch()];
  await system.start([...nbosArguments(commands[0]!.line), ...place, ...LONG_HOST_TIMEOUT]);
  try {
    const isProved = async () => (await system.status()).hosts[0]?.parking?.state === 'on';
    await system.until('parking has been tried', isProved, CELL_MS);
    const open = async (name: string) => {
      const session = { path: `${name}.ipynb`, type: 'notebook', kernel: { name: 'python3' } };
      const { kernel } = await system.json<{ kernel: { id: string } }>('/api/sessions', {
        method: 'POST',
        body: JSON.stringify(session),
      });
      const client = await system.client(kernel.id);
      // Otherwise the third notebook's import could outlast the training.
      await client.run('%%gpus 0\nimport torch', { limitMs: CELL_MS });
      return (at: number) =>
        client.execute(cells[at]!.code, { limitMs: 2 * CELL_MS, metadata: { cellId: `${at}` } });
    };
    const [first, second, third] = await Promise.all(['first', 'second', 'third'].map(open));
    const finish = async (cell: ReturnType<NonNullable<typeof first>>, shown = '') => {
      assert.is((await cell.done)['status'], 'ok', textOf(cell.outputs));
      assertPrinted(stable(textOf(cell.outputs)), stable(shown));
    };
    const untilStatus = async ({ line, shown }: (typeof commands)[number]): Promise<void> => {
      const isShown = async (): Promise<boolean> => {
        const printed = stable((await system.nbos(nbosArguments(line))).stdout).replaceAll(
          / +/g,
          ' ',
        );
        const lines = stable(shown).replaceAll(/ +/g, ' ').split('\n');
        return lines.every((each) => each === '…' || printed.includes(each));
      };
      await system.until(`the status shows\n${shown}`, isShown);
    };

    await finish(first!(0));
    await untilStatus(commands[1]!);
    await finish(second!(1));
    await untilStatus(commands[2]!);
    await finish(first!(2), cells[2]!.shown);
    const training = first!(3);
    const isTraining = async () =>
      (await system.status()).gpuUsage?.gpus[0]?.holders.some(({ state }) => state === 'running');
    await system.until('the training runs', isTraining);
    await finish(third!(4), cells[4]!.shown);
    await finish(training, cells[3]!.shown);
  } finally {
    assert.equal(await system.stop(), [], 'left behind');
    rmSync(workspace, { recursive: true });
  }
});

test.run();
