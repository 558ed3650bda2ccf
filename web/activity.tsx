import { signal } from '@preact/signals';
import {
  ACTIVITY_FILTERS,
  type ActivityFilter,
  type ActivityLine,
  activityLinesOf,
  interventionLine,
  siteChangeLine,
} from './activity-log.ts';
import { useInterventions, useSiteChanges } from './admin-interventions.ts';
import { type UserAction, userActions } from './kernel-actions.tsx';
import type { ActivityEvent } from './model/view-types.ts';
import { toggleNotebookSelection } from './state-badge.tsx';
import { timeOfDayText } from './time-format.ts';

const SHOWN_LINES = 100;
const wanted = signal('');
const kind = signal<ActivityFilter>('all');

/** The activity log: events with their reasons, newest first. */
export function ActivityLog({
  happenings,
  until,
  open,
  viewer,
}: {
  /** undefined while the page is loading */
  happenings: readonly ActivityEvent[] | undefined;
  /** the past moment that the page shows, if any */
  until: number | undefined;
  /** ids of the open notebooks, whose names are clickable in the log */
  open: ReadonlySet<string>;
  /** the signed-in user, whose own lines need no name */
  viewer: string | undefined;
}) {
  const actions = [
    ...useInterventions().map(interventionLine),
    ...useSiteChanges().map(siteChangeLine),
    ...userActions.value.filter(({ isRecorded }) => !isRecorded).map(ofDeed),
  ].filter(({ at }) => until === undefined || at <= until);
  const lines = [...activityLinesOf(happenings ?? []), ...actions]
    .filter((line) => kind.value === 'all' || line.kind === kind.value)
    .filter(({ user = '', name, text }) =>
      `${user} ${name} ${text}`.toLowerCase().includes(wanted.value),
    )
    .sort((a, b) => b.at - a.at)
    .slice(0, SHOWN_LINES);
  return (
    <section aria-labelledby="activity">
      <div class="title">
        <h2 id="activity">Activity</h2>
        <select
          aria-label="Kind of activity"
          value={kind.value}
          onChange={({ currentTarget }) => {
            kind.value = currentTarget.value as ActivityFilter;
          }}
        >
          {Object.entries(ACTIVITY_FILTERS).map(([value, title]) => (
            <option key={value} value={value}>
              {title}
            </option>
          ))}
        </select>
        <input
          type="search"
          aria-label="Search activity"
          placeholder="Search"
          onInput={({ currentTarget }) => {
            wanted.value = currentTarget.value.trim().toLowerCase();
          }}
        />
      </div>
      {happenings && lines.length === 0 && <p class="empty">No recent events match.</p>}
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users must scroll the list */}
      <ol class="activity" tabIndex={0} aria-label="Events, newest first">
        {lines.map((line) => (
          <li key={line.key} class={line.isBad ? 'bad' : ''}>
            <time>{timeOfDayText(line.at)}</time>
            <span>
              {line.user && line.user !== viewer && !line.name.startsWith(`${line.user}/`) && (
                <b>{line.user}: </b>
              )}
              {line.notebook === undefined || !open.has(line.notebook) ? (
                <b>{line.name}</b>
              ) : (
                <button
                  type="button"
                  class="plain"
                  onClick={() => toggleNotebookSelection(line.notebook!)}
                >
                  {line.name}
                </button>
              )}{' '}
              {line.text}
            </span>
          </li>
        ))}
      </ol>
    </section>
  );
}

function ofDeed({ number, at, id, name, text: told, state }: UserAction): ActivityLine {
  const isBad = state === 'failed';
  const text = `– ${told}`;
  return { key: `deed ${number}`, at, kind: 'deeds', notebook: id, name, text, isBad };
}
