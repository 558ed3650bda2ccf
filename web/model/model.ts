import { effect, signal } from '@preact/signals';
import type { ViewedRun } from '../../core/record/history.ts';
import type { Chart, WhatIf, WhatIfAnswer } from './chart.ts';
import type { FromWorker, ToWorker } from './messages.ts';
import type { View } from './view.ts';

/** The cluster at the shown moment; undefined until the journal has loaded. */
export const view = signal<View | undefined>(undefined);
/** Why the view is not up to date, in a sentence for people; '' when it is. */
export const journalTrouble = signal('');
/** Id of the selected notebook, whose cells `view` includes; '' for none. */
export const chosen = signal('');
/** Number of the selected notebook's cell whose details are open at first. */
export const chosenCell = signal<number | undefined>(undefined);
/**
 * The past moment that the user has selected, in ms since the epoch; undefined shows the present.
 */
export const moment = signal<number | undefined>(undefined);

/** The page shows a run that has ended, not a live system. */
export const isOver = signal(false);
/**
 * For a finished run that `nbos view` serves: its name, and the GPU-hours saved against a baseline.
 */
export const run = signal<ViewedRun | undefined>(undefined);

/** The length of the chart's time range in ms, if the user has chosen one. */
export const span = signal<number | undefined>(undefined);
export const chart = signal<Chart | undefined>(undefined);
/** The requested what-if scenario, if any. */
export const wanted = signal<WhatIf | undefined>(undefined);
export const answer = signal<WhatIfAnswer | undefined>(undefined);

/**
 * Starts the web worker that replays the journal and fills the signals above. The page only renders
 * those signals.
 */
export function startModel(): void {
  const worker = new Worker('web/worker.js', { type: 'module' });
  const notify = (message: ToWorker): void => worker.postMessage(message);
  worker.onmessage = ({ data }: MessageEvent<FromWorker>) => {
    if (data.view !== undefined) view.value = data.view;
    if (data.trouble !== undefined) journalTrouble.value = data.trouble;
    if (data.chart !== undefined) chart.value = data.chart;
    if (data.answer !== undefined) answer.value = data.answer;
    if (data.isOver && !isOver.value) {
      isOver.value = true;
      void askForRun();
    }
    if (data.isOutdated) loadAgain();
  };
  worker.onerror = () => {
    journalTrouble.value = 'The dashboard stopped working. Reload the page.';
  };
  // Tell the worker when the tab is hidden, so that it closes its event stream from the gateway.
  // Browsers allow only a few connections per server.
  document.addEventListener('visibilitychange', () => notify({ isHidden: document.hidden }));
  effect(() => notify({ chosen: chosen.value }));
  effect(() => notify({ moment: moment.value ?? -1 }));
  effect(() => notify({ span: span.value ?? 0 }));
  effect(() => {
    answer.value = undefined;
    if (wanted.value !== undefined) notify({ wanted: wanted.value });
  });
}

async function askForRun(): Promise<void> {
  const response = await fetch('nbos/run').catch(() => undefined);
  if (response?.ok) run.value = (await response.json()) as ViewedRun;
}

const AGAIN_MS = 60_000;

/** Reloads the page after a gateway upgrade, at most once a minute. */
function loadAgain(): void {
  const last = Number(sessionStorage.getItem('loaded-again') ?? 0);
  if (Date.now() - last < AGAIN_MS) return;
  sessionStorage.setItem('loaded-again', String(Date.now()));
  location.reload();
}
