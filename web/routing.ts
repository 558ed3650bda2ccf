import { batch, computed, effect, signal } from '@preact/signals';
import type { DashboardQueryParameter } from '../live/protocol/api/dashboard-query.ts';
import {
  chartData,
  chartSpanMs,
  isFinishedRun,
  selectedCellNumber,
  selectedMoment,
  selectedNotebookId,
  viewedRun,
  whatIfQuery,
} from './model/signals.ts';

/** Keeps the browser's address equal to what the page shows, in both directions. */

const PAGES = ['dashboard', 'people', 'hosts'] as const;
export type PageName = (typeof PAGES)[number];
/** The page that the user has chosen; undefined for the user's first page. */
export const selectedPage = signal<PageName | undefined>(undefined);

/** Whether the gateway serves JupyterLab. Ordinary users then start on their home page. */
export const hasJupyterLab = document.getElementById('page')?.hasAttribute('data-lab') === true;

export const CHART_RANGES = [
  { key: '10min', ms: 600_000, title: '10 minutes' },
  { key: '1h', ms: 3_600_000, title: '1 hour' },
  { key: '1d', ms: 86_400_000, title: '1 day' },
  { key: '7d', ms: 7 * 86_400_000, title: '1 week' },
  { key: 'all', ms: Number.MAX_SAFE_INTEGER, title: 'all' },
] as const;

/** A drag of the slider becomes one entry of the history, once the slider rests this long. */
const REST_MS = 300;
/** The latest time that a Date can hold. */
const MAX_MOMENT_MS = 8.64e15;

/** True until a finished run whose address names no moment has opened at its busiest one. */
const seeksBusiest = signal(false);

/** The address of what the page shows. It is absolute, because the page's base may hold a key. */
export const currentPageUrl = computed(() => {
  const end = isFinishedRun.value && !seeksBusiest.value ? 'end' : undefined;
  // An administrator's link must not lead a student to the home page.
  const namesDashboard =
    hasJupyterLab && (selectedMoment.value !== undefined || selectedNotebookId.value !== '');
  return dashboardUrlOf({
    page: selectedPage.value ?? (namesDashboard ? 'dashboard' : undefined),
    at: selectedMoment.value === undefined ? end : Math.round(selectedMoment.value),
    range: CHART_RANGES.find(({ ms }) => ms === chartSpanMs.value)?.key,
    whatif: whatIfQuery.value || undefined,
    notebook: selectedNotebookId.value || undefined,
    cell: selectedNotebookId.value === '' ? undefined : selectedCellNumber.value,
  });
});

/** The address for another browser. A live site's reader signs in, but `nbos view` has no users. */
export const sharedPageUrl = computed(() => {
  const url = new URL(currentPageUrl.value);
  if (viewedRun.value !== undefined) url.searchParams.set('token', viewedRun.value.token);
  return url.href;
});

export function dashboardUrlOf(
  shown: { [Name in DashboardQueryParameter]?: string | number | undefined },
): string {
  const url = new URL(location.pathname, location.href);
  for (const [name, value] of Object.entries(shown))
    if (value !== undefined) url.searchParams.set(name, String(value));
  return url.href;
}

/** Shows what `href` names, in place of all earlier choices. */
export function navigateTo(href: string): void {
  const query = new URL(href).searchParams;
  const numberAt = (name: DashboardQueryParameter): number | undefined => {
    const text = query.get(name) ?? '';
    return /^\d+$/.test(text) && Number(text) <= MAX_MOMENT_MS ? Number(text) : undefined;
  };
  batch(() => {
    selectedPage.value = PAGES.find((each) => each === query.get('page'));
    selectedMoment.value = numberAt('at');
    chartSpanMs.value = CHART_RANGES.find(({ key }) => key === query.get('range'))?.ms;
    whatIfQuery.value = query.get('whatif') ?? '';
    selectedNotebookId.value = query.get('notebook') ?? '';
    selectedCellNumber.value = numberAt('cell');
    seeksBusiest.value = selectedMoment.value === undefined && query.get('at') !== 'end';
  });
}

/** The properties of a link within the page, which needs no reload. */
export function linkPropsFor(href: string) {
  const onClick = (event: MouseEvent): void => {
    if (event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    navigateTo(href);
  };
  return { href, onClick };
}

/** Shows what the address names, and from then on writes each choice into the history. */
export function syncWithBrowserHistory(): void {
  const read = (): void => {
    navigateTo(location.href);
    history.replaceState(null, '', currentPageUrl.value);
  };
  read();
  addEventListener('popstate', read);
  effect(() => {
    const href = currentPageUrl.value;
    const write = (): void => {
      if (currentPageUrl.peek() !== location.href)
        history.pushState(null, '', currentPageUrl.peek());
    };
    const timer = setTimeout(
      write,
      withoutMoment(href) === withoutMoment(location.href) ? REST_MS : 0,
    );
    return () => clearTimeout(timer);
  });
  // The cluster is empty at the end of a run.
  effect(() => {
    const { value: lines } = chartData;
    if (!isFinishedRun.value || !seeksBusiest.value || lines?.isLoading !== false) return;
    selectedMoment.value ??= lines.times[lines.bound.indexOf(Math.max(...lines.bound))]! * 1000;
    seeksBusiest.value = false;
    history.replaceState(null, '', currentPageUrl.peek());
  });
}

function withoutMoment(href: string): string {
  const url = new URL(href);
  url.searchParams.delete('at');
  return url.href;
}
