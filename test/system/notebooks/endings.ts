import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { NotebookClient } from '../e2e/notebook-client.ts';
import { LONG_HOST_TIMEOUT, System } from '../e2e/system.ts';
import { CELL_MS, type Notebook, resetWorkspace } from './notebook.ts';

/** What happens to a notebook after its last cell. */
export interface Ending {
  readonly name: string;
  /** Why the kernel did not hibernate and wake cleanly, or undefined if it did. */
  readonly cause: string | undefined;
  /** The error of the first cell after a restart of the site, or undefined if that cell ran. */
  readonly stop: CellError | undefined;
}

interface CellError {
  readonly name: string;
  readonly text: string;
}

/**
 * Runs each notebook twice on one host: once before a hibernation, and once before a restart of
 * the site. One run would not do, because a woken process has nothing left to lose.
 */
export async function measureEndings(
  all: readonly Notebook[],
  folder: string,
  python: string,
): Promise<Ending[]> {
  const workspace = mkdtempSync(join(tmpdir(), 'nbos-notebooks-'));
  const words = ['--hosts', '1', '--python', python, '--workspace', workspace];
  const system = await System.up([...words, ...LONG_HOST_TIMEOUT]);

  async function afterLastCell<T>(notebook: Notebook, act: (kernel: string) => Promise<T>) {
    resetWorkspace(workspace, folder);
    const { client, id } = await system.notebook();
    const errors: string[] = [];
    for (const [at, code] of notebook.cells.entries()) {
      const error = await errorOf(client, code);
      if (error) errors.push(`  cell ${at + 1} raises ${error.name}: ${error.text.slice(0, 200)}`);
    }
    client.close();
    const result = await act(id);
    await system.fetch(`/api/kernels/${id}?final=true`, { method: 'DELETE' });
    return { result, errors };
  }

  const endings: Ending[] = [];
  try {
    for (const notebook of all) {
      const slept = await afterLastCell(notebook, (id) => hibernateAndWake(system, id));
      const restarted = await afterLastCell(notebook, async (id) => {
        await system.restart();
        return errorOfNextCell(system, id);
      });
      const ending = { name: notebook.name, cause: slept.result, stop: restarted.result };
      const errors = new Set([...slept.errors, ...restarted.errors]);
      console.log([endingText(ending), ...errors].join('\n'));
      endings.push(ending);
    }
  } finally {
    await system.stop();
    rmSync(workspace, { recursive: true, force: true });
  }
  return endings;
}

async function errorOf(client: NotebookClient, code: string): Promise<CellError | undefined> {
  const { reply } = await client.run(code, { limitMs: CELL_MS, metadata: { cellId: 'a' } });
  if (reply['status'] === 'ok') return undefined;
  return { name: String(reply['ename'] ?? reply['status']), text: String(reply['evalue'] ?? '') };
}

/** The cell uses no variable, so any error is one that NotebookOS has raised. */
async function errorOfNextCell(system: System, kernel: string): Promise<CellError | undefined> {
  const client = await system.client(kernel);
  return errorOf(client, 'pass').finally(() => client.close());
}

async function hibernateAndWake(system: System, kernel: string): Promise<string | undefined> {
  const request = { method: 'POST', body: '{}', signal: AbortSignal.timeout(CELL_MS) };
  const answer = await system.fetch(`/nbos/kernels/${kernel}/sleep`, request);
  if (!answer.ok) return ((await answer.json()) as { message: string }).message;
  const error = await errorOfNextCell(system, kernel);
  return error && `it woke with ${error.name}: ${error.text}`;
}

function endingText({ name, cause, stop }: Ending): string {
  const next = stop === undefined ? 'goes on' : `raises ${stop.name}`;
  return `${name}: ${cause === undefined ? 'hibernates' : 'stays awake'}; ${next} after a restart`;
}

/** The two figures, each followed by the notebooks that count against it. */
export function endingsText(endings: readonly Ending[]): string {
  const kept = endings.filter(({ cause }) => cause !== undefined);
  const free = endings.length - kept.length;
  const share = ((100 * free) / endings.length).toFixed(0);
  const stopped = endings.filter(({ stop }) => stop?.name === 'StateChanged');
  const failed = endings.filter((each) => each.stop !== undefined && !stopped.includes(each));
  const item = (name: string, text: string) => `  ${name}: ${text.replaceAll('\n', '\n    ')}`;
  return [
    `${free} of ${endings.length} notebooks (${share} %) can hibernate at their end`,
    ...kept.map(({ name, cause }) => item(name, cause!)),
    `${stopped.length} of ${endings.length} notebooks are stopped by StateChanged after a restart of the site`,
    ...stopped.map(({ name, stop }) => item(name, stop!.text)),
    ...(failed.length > 0 ? [`${failed.length} more raise another error after the restart`] : []),
    ...failed.map(({ name, stop }) => item(name, `${stop!.name}: ${stop!.text}`)),
  ].join('\n');
}
