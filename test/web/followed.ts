import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as yieldToLoop } from 'node:timers/promises';
import type { JournalLine } from '../../core/record/journal.ts';
import { listJournalFiles } from '../../live/gateway/record/journal-files.ts';
import type { ChartData } from '../../web/model/chart-types.ts';
import { JournalFollower } from '../../web/model/journal-follower.ts';
import type { WorkerToPageMessage } from '../../web/model/messages.ts';
import type { JournalPartInfo } from '../../web/model/past-views.ts';
import type { DashboardView } from '../../web/model/view-types.ts';

/** The page's model on a run that has ended, once it has read all parts. */
export async function followed(parts: readonly (JournalPartInfo & { lines: JournalLine[] })[]) {
  const told: WorkerToPageMessage[] = [];
  const follower = new JournalFollower({
    list: async () => parts,
    lines: async (name) => parts.find((part) => part.name === name)!.lines,
    now: () => 0,
    notify: (message) => told.push(message),
  });
  follower.take(parts.at(-1)!.name, parts.at(-1)!.lines);
  follower.end();
  follower.asked({ span: Number.MAX_SAFE_INTEGER });
  await follower.tick();
  while (told.at(-1)!.chart?.isLoading !== false) await yieldToLoop();
  const chart: ChartData = told.at(-1)!.chart!;
  const at = async (moment: number, chosen = ''): Promise<DashboardView> => {
    follower.asked({ moment, chosen });
    await follower.tick();
    return told.findLast(({ view }) => view !== undefined)!.view!;
  };
  return { chart, at };
}

/** The page's model on the folder that `nbos view` serves. */
export function followedFolder(folder: string): ReturnType<typeof followed> {
  const parts = listJournalFiles(folder).map(({ name, fromMs }) => ({
    name,
    fromMs,
    lines: linesIn(readFileSync(join(folder, `${name}.ndjson`), 'utf8')),
  }));
  return followed(parts);
}

export function linesIn(text: string): JournalLine[] {
  const rows = text.trimEnd().split('\n');
  return rows.map((row) => JSON.parse(row) as JournalLine);
}
