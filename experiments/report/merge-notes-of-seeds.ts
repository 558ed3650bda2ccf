import { percentText } from '../../traces/native/import-notes.ts';
import type { ResultRow } from '../store/result-row.ts';

type NotedRun = Pick<ResultRow, 'seed' | 'notes' | 'noteFacts'>;

/** One note of one seed. `share` is the part of the GPU-hours that it is about, if any. */
interface SeedNote {
  readonly seed: number;
  readonly text: string;
  readonly share: number | undefined;
}

/**
 * The notes on the trace, for runs that differ only in their seed. A note that differs between the
 * seeds is quoted from the worst one, with the range of all.
 */
export function notesOfSeeds(runs: readonly NotedRun[]): string[] {
  const kinds = new Map<string, SeedNote[]>();
  for (const { seed, notes, noteFacts } of runs) {
    const codes = notes.map((text, at) => noteFacts?.[at]?.code ?? text);
    for (const [at, text] of notes.entries()) {
      // A run can have several notes with one code.
      const kind = `${codes[at]} ${codes.slice(0, at).filter((code) => code === codes[at]).length}`;
      if (!kinds.has(kind)) kinds.set(kind, []);
      kinds.get(kind)!.push({ seed, text, share: noteFacts?.[at]?.share });
    }
  }
  return [...kinds.values()].map((alike) => mergedText(alike, runs.length));
}

function mergedText(alike: readonly SeedNote[], seeds: number): string {
  const worst = alike.reduce((a, b) => ((b.share ?? 0) > (a.share ?? 0) ? b : a));
  const { seed, text, share } = worst;
  if (alike.length === seeds && alike.every((each) => each.text === text)) return text;
  if (share === undefined)
    return `${text} (seed ${seed}; ${alike.length} of ${seeds} seeds are affected)`;
  const shares = alike.map((each) => each.share ?? 0);
  const min = alike.length < seeds ? 0 : shares.reduce((a, b) => Math.min(a, b));
  const mean = shares.reduce((a, b) => a + b) / seeds;
  return `${text}. That is seed ${seed}, the worst of ${seeds}; the mean is ${percentText(mean)}, and the least ${percentText(min)}`;
}
