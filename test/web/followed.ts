import { setImmediate as yieldToLoop } from 'node:timers/promises';
import type { Chart } from '../../web/model/chart.ts';
import { Follower } from '../../web/model/follower.ts';
import type { FromWorker } from '../../web/model/messages.ts';
import type { PageLine } from '../../web/model/part.ts';
import type { PartInfo } from '../../web/model/past.ts';
import type { View } from '../../web/model/view.ts';

/** The page's model on a run that has ended, once it has read all parts. */
export async function followed(parts: readonly (PartInfo & { lines: PageLine[] })[]) {
  const told: FromWorker[] = [];
  const follower = new Follower({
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
  const chart: Chart = told.at(-1)!.chart!;
  const at = async (moment: number, chosen = ''): Promise<View> => {
    follower.asked({ moment, chosen });
    await follower.tick();
    return told.findLast(({ view }) => view !== undefined)!.view!;
  };
  return { chart, at };
}
