import { randomUUID } from 'node:crypto';
import { existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { ForkAnswer } from '../../../live/protocol/wire/fork.ts';
import { NotebookClient } from '../e2e/notebook-client.ts';
import type { System } from '../e2e/system.ts';

/** Undo and fork in the soak. Damage may stop either, but must never give a wrong variable. */

type Run = (code: string) => Promise<{ outcome: string; text: string }>;

export const UNDO_STATES = 4;
const MARK_BYTES = 200_000;
const FILL = `mark = os.urandom(${MARK_BYTES})`;
const SHOW = 'print("mark", mark[:8].hex(), mark[-8:].hex())';

function markIn({ text }: { text: string }): string | undefined {
  return /^mark .*/m.exec(text)?.[0];
}

/** Replaces a blob and takes that back. Returns whether it got to compare; throws if wrong. */
export async function tryUndo(run: Run): Promise<boolean> {
  const first = await run(`${FILL}\n${SHOW}`);
  if (first.outcome !== 'ok' || (await run(FILL)).outcome !== 'ok') return false;
  const { outcome } = await run('%undo');
  if (outcome === 'UsageError') throw new Error('an undo was refused');
  return outcome === 'ok' && compare(first, await run(SHOW), 'an undo');
}

/** Forks a kernel, changes the original, and reads the fork. Returns and throws like `tryUndo`. */
export async function tryFork(run: Run, system: System, token: string, kernel: string) {
  const first = await run(`${FILL}\n${SHOW}`);
  if (first.outcome !== 'ok') return false;
  const fork = await fetch(`${system.url}/nbos/kernels/${kernel}/fork`, {
    method: 'POST',
    headers: { authorization: `token ${token}`, 'content-type': 'application/json' },
    body: JSON.stringify({ name: `${randomUUID()}.ipynb` }),
  }).then(
    (answer) => (answer.ok ? (answer.json() as Promise<ForkAnswer>) : undefined),
    () => undefined,
  );
  if (fork === undefined) return false;
  await run(FILL);
  const seen = await NotebookClient.open(system.url, token, fork.kernel)
    .then((client) => client.run(SHOW).finally(() => client.close()))
    .catch(() => undefined);
  await system
    .fetch(`/api/kernels/${fork.kernel}?final`, { method: 'DELETE' })
    .catch(() => undefined);
  return (
    seen !== undefined && compare(first, { ...seen, outcome: `${seen.reply['ename']}` }, 'a fork')
  );
}

function compare(first: { text: string }, later: Awaited<ReturnType<Run>>, what: string): boolean {
  const [wanted, found] = [markIn(first), markIn(later)];
  if (/NameError|NotCarried/.test(later.outcome) || (wanted && found && wanted !== found))
    throw new Error(`${what} gave ${found ?? later.outcome} in place of ${wanted}`);
  return wanted !== undefined && wanted === found;
}

/** The most copies of `mark` that any host has had for longer than garbage may stay. */
export function oldMarks({ data }: System, kernel: string): number {
  const folders = readdirSync(join(data, 'hosts')).map((host) =>
    join(data, 'hosts', host, 'blobs', kernel),
  );
  const counts = folders.filter(existsSync).map(
    (folder) =>
      readdirSync(folder).filter((name) => {
        const { size = 0, ctimeMs = 0 } =
          statSync(join(folder, name), { throwIfNoEntry: false }) ?? {};
        return size >= MARK_BYTES && size < MARK_BYTES + 2_000 && Date.now() - ctimeMs > 120_000;
      }).length,
  );
  return Math.max(0, ...counts);
}
