import { computed, effect, signal, untracked } from '@preact/signals';
import type { ServedRun } from '../../core/record/recorded-run-history.ts';
import type { ChartData, WhatIfAnswer } from './chart-types.ts';
import type { PageToWorkerMessage, WorkerToPageMessage } from './messages.ts';
import type { DashboardView } from './view-types.ts';
import { whatIfFieldsOf, whatIfScenarioOf } from './what-if-fields.ts';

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
export const viewedRun = signal<ServedRun | undefined>(undefined);

/** The length of the chart's time range in ms, if the user has chosen one. */
export const chartSpanMs = signal<number | undefined>(undefined);
export const chartData = signal<ChartData | undefined>(undefined);
/** The requested what-if scenario, as the page's address holds it; '' for none. */
export const whatIfQuery = signal('');
export const whatIfAnswer = signal<WhatIfAnswer | undefined>(undefined);

/**
 * Follows the gateway's journal while `isShown` and the tab is visible. The journal's event stream
 * takes one of the few connections that a browser allows per server.
 */
export function followJournalWhile(isShown: () => boolean): void {
  const isTabHidden = signal(document.hidden);
  document.addEventListener('visibilitychange', () => (isTabHidden.value = document.hidden));
  const isHidden = computed(() => isTabHidden.value || !isShown());
  let worker: Worker | undefined;
  effect(() => {
    const message: PageToWorkerMessage = { isHidden: isHidden.value };
    if (worker !== undefined) worker.postMessage(message);
    else if (!isHidden.value) worker = untracked(startModelWorker);
  });
}

/**
 * Starts the web worker that reads the journal and fills the signals above. The page only renders
 * those signals.
 */
function startModelWorker(): Worker {
  const worker = new Worker('web/worker.js', { type: 'module' });
  const notify = (message: PageToWorkerMessage): void => worker.postMessage(message);
  worker.onmessage = ({ data }: MessageEvent<WorkerToPageMessage>) => {
    if (data.view !== undefined) shownDashboardView.value = data.view;
    if (data.trouble !== undefined) journalError.value = data.trouble;
    if (data.chart !== undefined) chartData.value = data.chart;
    if (data.answer !== undefined && whatIfQuery.value !== '') whatIfAnswer.value = data.answer;
    if (data.isOver && !isFinishedRun.value) {
      isFinishedRun.value = true;
      void askForRun();
    }
    if (data.isOutdated) reloadAfterUpgrade();
  };
  worker.onerror = () => {
    journalError.value = 'The dashboard stopped working. Reload the page.';
  };
  effect(() => notify({ chosen: selectedNotebookId.value }));
  effect(() => notify({ moment: selectedMoment.value ?? -1 }));
  effect(() => notify({ span: chartSpanMs.value ?? 0 }));
  effect(() => {
    whatIfAnswer.value = undefined;
    const query = whatIfQuery.value;
    if (query !== '') notify({ wanted: whatIfScenarioOf(whatIfFieldsOf(query)) });
  });
  return worker;
}

async function askForRun(): Promise<void> {
  const response = await fetch('nbos/run').catch(() => undefined);
  if (response?.ok) viewedRun.value = (await response.json()) as ServedRun;
}

const AGAIN_MS = 60_000;

/** Reloads the page after a gateway upgrade, at most once a minute. */
export function reloadAfterUpgrade(): void {
  const last = Number(sessionStorage.getItem('loaded-again') ?? 0);
  if (Date.now() - last < AGAIN_MS) return;
  sessionStorage.setItem('loaded-again', String(Date.now()));
  location.reload();
}
