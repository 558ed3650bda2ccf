import type { ChartData, WhatIfAnswer, WhatIfScenario } from './chart-types.ts';
import type { DashboardView } from './view-types.ts';

/** A message from the page to its worker. Only changed fields are set. */
export interface PageToWorkerMessage {
  readonly chosen?: string;
  /** the moment that the page should show, in ms since the epoch; -1 follows the present */
  readonly moment?: number;
  /** the length of the chart's time range in ms; 0 for the default */
  readonly span?: number;
  readonly wanted?: WhatIfScenario;
  /** true when the browser tab becomes hidden, false when it becomes visible again */
  readonly isHidden?: boolean;
}

/** A message from the worker to the page. Only changed fields are set. */
export interface WorkerToPageMessage {
  readonly view?: DashboardView;
  readonly trouble?: string;
  readonly chart?: ChartData;
  readonly answer?: WhatIfAnswer;
  /** the run has ended, so no more journal lines will arrive */
  readonly isOver?: boolean;
  /** true if the gateway now serves a newer version of the dashboard, so the page should reload */
  readonly isOutdated?: boolean;
}
