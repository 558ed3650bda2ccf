import { effect, signal } from '@preact/signals';
import type { ViewedRunInfo } from '../../core/record/recorded-run-history.ts';
import type { ChartData, WhatIfAnswer, WhatIfScenario } from './chart-types.ts';
import type { PageToWorkerMessage, WorkerToPageMessage } from './messages.ts';
import type { DashboardView } from './view-types.ts';

/** The cluster at the shown moment; undefined until the journal has loaded. */
export const shownDashboardView = signal<DashboardView | undefined>(undefined);
/** Why the view is not up to date, in a sentence for people; '' when it is. */
export const journalError = signal('');
/** Id of the selected notebook, whose cells `view` includes; '' for none. */
export const selectedNotebookId = signal('');
/** Number of the selected notebook's cell whose details are open at first. */
export const selectedCellNumber = signal<number | undefined>(undefined);
/**
 * The past moment that the user has selected, in ms since the epoch; undefined shows the present.
 */
export const selectedMoment = signal<number | undefined>(undefined);

/** The page shows a run that has ended, not a live system. */
export const isFinishedRun = signal(false);
/**
 * For a finished run that `nbos view` serves: its name, and the GPU-hours saved against a baseline.
 */
export const viewedRun = signal<ViewedRunInfo | undefined>(undefined);

/** The length of the chart's time range in ms, if the user has chosen one. */
export const chartSpanMs = signal<number | undefined>(undefined);
export const chartData = signal<ChartData | undefined>(undefined);
/** The requested what-if scenario, if any. */
export const requestedWhatIf = signal<WhatIfScenario | undefined>(undefined);
export const whatIfAnswer = signal<WhatIfAnswer | undefined>(undefined);

/**
 * Starts the web worker that replays the journal and fills the signals above. The page only renders
 * those signals.
 */
export function startModelWorker(): void {
  const worker = new Worker('web/worker.js', { type: 'module' });
  const notify = (message: PageToWorkerMessage): void => worker.postMessage(message);
  worker.onmessage = ({ data }: MessageEvent<WorkerToPageMessage>) => {
    if (data.view !== undefined) shownDashboardView.value = data.view;
    if (data.trouble !== undefined) journalError.value = data.trouble;
    if (data.chart !== undefined) chartData.value = data.chart;
    if (data.answer !== undefined) whatIfAnswer.value = data.answer;
    if (data.isOver && !isFinishedRun.value) {
      isFinishedRun.value = true;
      void askForRun();
    }
    if (data.isOutdated) loadAgain();
  };
  worker.onerror = () => {
    journalError.value = 'The dashboard stopped working. Reload the page.';
  };
  // Tell the worker when the tab is hidden, so that it closes its event stream from the gateway.
  // Browsers allow only a few connections per server.
  document.addEventListener('visibilitychange', () => notify({ isHidden: document.hidden }));
  effect(() => notify({ chosen: selectedNotebookId.value }));
  effect(() => notify({ moment: selectedMoment.value ?? -1 }));
  effect(() => notify({ span: chartSpanMs.value ?? 0 }));
  effect(() => {
    whatIfAnswer.value = undefined;
    if (requestedWhatIf.value !== undefined) notify({ wanted: requestedWhatIf.value });
  });
}

async function askForRun(): Promise<void> {
  const response = await fetch('nbos/run').catch(() => undefined);
  if (response?.ok) viewedRun.value = (await response.json()) as ViewedRunInfo;
}

const AGAIN_MS = 60_000;

/** Reloads the page after a gateway upgrade, at most once a minute. */
function loadAgain(): void {
  const last = Number(sessionStorage.getItem('loaded-again') ?? 0);
  if (Date.now() - last < AGAIN_MS) return;
  sessionStorage.setItem('loaded-again', String(Date.now()));
  location.reload();
}
