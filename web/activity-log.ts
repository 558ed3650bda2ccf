import { gpusText } from '../core/number-text.ts';
import { isFailureOutcome } from '../core/status/cell-or-job-outcome.ts';
import {
  notebookStateText,
  outcomeVerbPhrase,
  STATE_LABELS,
  WAITING_FOR_LABELS,
} from '../core/status/state-labels.ts';
import { type WaitCause, waitCauseText } from '../core/status/wait-causes.ts';
import {
  type AdminIntervention,
  INTERVENTION_VERBS,
} from '../live/protocol/api/admin-interventions.ts';
import { jobIdOf } from '../live/protocol/api/job-name.ts';
import { SITE_CHANGES, type SiteChange } from '../live/protocol/api/site-changes.ts';
import { notebookDisplayName } from './display-text.ts';
import type { ActivityEvent, ActivityEventKind } from './model/view-types.ts';

/** Filters of the activity log. */
export const ACTIVITY_FILTERS = {
  all: 'Everything',
  cells: 'Cells',
  notebooks: 'Notebooks',
  hosts: 'Hosts',
  deeds: 'Actions',
} as const;
export type ActivityFilter = keyof typeof ACTIVITY_FILTERS;

const KIND_OF: Readonly<Record<ActivityEventKind, ActivityFilter>> = {
  'host-up': 'hosts',
  'host-down': 'hosts',
  'host-suspect': 'hosts',
  'host-heard': 'hosts',
  'host-drained': 'hosts',
  'host-enabled': 'hosts',
  opened: 'notebooks',
  closing: 'notebooks',
  closed: 'notebooks',
  hibernated: 'notebooks',
  moved: 'notebooks',
  restored: 'notebooks',
  held: 'cells',
  begun: 'cells',
  migrate: 'notebooks',
  'replica-lost': 'notebooks',
  park: 'notebooks',
  return: 'notebooks',
  wait: 'cells',
  start: 'cells',
  reply: 'cells',
  suspend: 'cells',
  resume: 'cells',
};

/** Jobs that the site starts for a user, by their program. */
const OWN_PROGRAMS = new Map([
  ['shell', 'terminal'],
  ['nbgitpuller', 'course link'],
  ['nbconvert', 'export'],
]);

/** One line of the activity log. */
export interface ActivityLine {
  readonly key: string;
  readonly at: number;
  readonly kind: ActivityFilter;
  /** id of the notebook concerned; undefined for a host event */
  readonly notebook: string | undefined;
  /** the notebook's owner, if known */
  readonly user?: string;
  readonly name: string;
  readonly text: string;
  readonly isBad: boolean;
}

/**
 * Converts cluster events to lines of the activity log. When a host goes down, only the host gets a
 * line, not each replica that was lost with it.
 */
export function activityLinesOf(happenings: readonly ActivityEvent[]): ActivityLine[] {
  const placeOf = ({ at, host }: ActivityEvent): string => `${at} ${host}`;
  const lost = new Set(happenings.filter(({ kind }) => kind === 'host-down').map(placeOf));
  return withoutFalseStarts(withoutRepeatedStops(happenings))
    .filter((each) => each.kind !== 'replica-lost' || !lost.has(placeOf(each)))
    .flatMap(lineOf);
}

/**
 * Drops duplicate events for a cell that a server restart interrupted, keeping the oldest. Each
 * further restart records that cell again until another has run. `happenings` is newest first.
 */
function withoutRepeatedStops(happenings: readonly ActivityEvent[]): ActivityEvent[] {
  const isStop = ({ outcome }: ActivityEvent): boolean =>
    outcome?.is === 'stopped' && outcome.by === 'server';
  const cellOf = ({ notebook, cell }: ActivityEvent): string => `${notebook} ${cell}`;
  const first = new Map(happenings.filter(isStop).map((stop) => [cellOf(stop), stop]));
  return happenings.filter((each) => !isStop(each) || first.get(cellOf(each)) === each);
}

/**
 * Drops each start after which the cell's code did not begin, from events that are newest first.
 * The scheduler starts a cell without GPUs so that the kernel can check its code, and starts it
 * again if it needs some. A started cell may also be held on its host.
 */
function withoutFalseStarts(happenings: readonly ActivityEvent[]): ActivityEvent[] {
  const following = new Map<string, ActivityEvent>();
  return happenings.filter((happening) => {
    const { kind, notebook, gpus } = happening;
    if (KIND_OF[kind] !== 'cells') return true;
    const next = following.get(notebook);
    following.set(notebook, happening);
    if (kind !== 'start' || next === undefined) return true;
    const isCheck =
      next.kind === 'start' || (next.kind === 'wait' && next.detail !== 'needed-gpus');
    return next.kind !== 'held' && !(gpus === 0 && isCheck);
  });
}

export function interventionLine({
  at,
  by,
  action,
  user,
  kernel,
  path,
}: AdminIntervention): ActivityLine {
  const name = titleOf(path, kernel, user);
  const text = `was ${INTERVENTION_VERBS[action]} by ${by}`;
  return { key: `by ${at}`, at, kind: 'deeds', notebook: kernel, user, name, text, isBad: false };
}

export function siteChangeLine(change: SiteChange): ActivityLine {
  const { at, by, action, subject } = change;
  const { of, text: textOf } = SITE_CHANGES[action];
  const name = { user: subject, host: `Host ${subject}`, gateway: 'The gateway' }[of];
  const text = `${textOf(change)} by ${by}`;
  return { key: `change ${at}`, at, kind: 'deeds', notebook: undefined, name, text, isBad: false };
}

/** Converts an event to a log line, or to none if the user may not see the event's notebook. */
function lineOf(happening: ActivityEvent): ActivityLine[] {
  const { number, at, kind: what, host, notebook, path, user = '', detail, outcome } = happening;
  const isJob = jobIdOf(path ?? '') !== undefined;
  // A job's outcome has its own line, so the end of its kernel needs none.
  if ((notebook !== '' && path === undefined) || (isJob && what === 'closed')) return [];
  const text = (isJob && jobTextOf(happening)) || textOf(happening);
  const isLost = what === 'replica-lost' || (what === 'host-down' && detail === 'lost');
  const isBad = isLost || (outcome !== undefined && isFailureOutcome(outcome));
  const name =
    path === undefined ? `Host ${host.replace(/^host /, '')}` : titleOf(path, notebook, user);
  return [
    {
      notebook: notebook || undefined,
      user,
      name,
      key: `${at} ${number}`,
      at,
      kind: KIND_OF[what],
      text,
      isBad,
    },
  ];
}

/** Beside its owner's name, a job is better known by its program than by its id. */
function titleOf(path: string, id: string, user: string): string {
  if (user === '') return notebookDisplayName({ path, id });
  if (path === '') return 'unnamed kernel';
  if (jobIdOf(path) === undefined) return notebookDisplayName({ path, id });
  const program = path.slice(path.indexOf('(') + 1, -1);
  return OWN_PROGRAMS.get(program) ?? `job ${program}`;
}

function jobTextOf({ kind, host, gpus, detail, outcome }: ActivityEvent): string | undefined {
  if (detail === 'adopted') return undefined;
  if (outcome !== undefined) return outcomeVerbPhrase(outcome);
  const started = `started${placeText(host, gpus)}`;
  const texts: Partial<Record<ActivityEvent['kind'], string>> = {
    opened: 'entered the queue',
    start: started,
    begun: started,
    suspend: 'was suspended for other work',
    resume: `resumed on ${host}`,
  };
  return texts[kind];
}

function placeText(host: string, gpus: number): string {
  return `${host === '' ? '' : ` on ${host}`}${gpus === 0 ? '' : ` with ${gpusText(gpus)}`}`;
}

function textOf({
  kind: what,
  host,
  gpus,
  detail,
  outcome = { is: 'unknown' },
}: ActivityEvent): string {
  switch (what) {
    case 'host-up':
      return 'joined';
    case 'host-down':
      return detail === 'lost' ? 'went down' : 'left';
    case 'host-suspect':
      return 'missed heartbeats, and gets no new work until it responds';
    case 'host-heard':
      return 'responds again';
    case 'host-drained':
      return 'is being drained, and gets no new work';
    case 'host-enabled':
      return 'gets work again';
    case 'opened':
      return 'was opened';
    case 'closing':
      return `began ${notebookStateText({ is: 'saving', before: 'shutdown' })}`;
    case 'closed':
      return 'was shut down';
    case 'hibernated':
      return STATE_LABELS.hibernated;
    case 'moved':
      return `left ${detail}`;
    case 'restored':
      return `returned from the store to ${detail}`;
    case 'held':
      return `had to wait for ${WAITING_FOR_LABELS[gpus > 0 ? 'handover' : 'kernel']}`;
    case 'migrate':
      return `began moving a replica to ${host}`;
    case 'replica-lost':
      return `lost its replica on ${host}`;
    case 'wait':
      return `had to wait: ${waitCauseText(detail as WaitCause)}`;
    case 'start':
    case 'begun':
      if (detail === 'adopted') return `had unfinished work on ${host} when the gateway started`;
      return `started a cell${placeText(host, gpus)}`;
    case 'park':
      return 'was parked in RAM to make room';
    case 'return':
      return `returned to its GPU on ${host}`;
    case 'suspend':
      return 'was suspended for another cell';
    case 'resume':
      return `resumed its cell on ${host}`;
    case 'reply':
      if (outcome.is === 'succeeded') return 'finished a cell';
      return `had a cell that ${outcomeVerbPhrase(outcome)}`;
  }
}
