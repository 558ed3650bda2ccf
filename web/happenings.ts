import { reasonText } from '../core/reasons.ts';
import { gpusText } from '../core/text.ts';
import { jobIdOf } from '../live/api/job-name.ts';
import type { Happening, HappeningKind } from './model/view.ts';
import { nameOf } from './words.ts';

/** Filters of the activity log. */
export const KINDS = {
  all: 'Everything',
  cells: 'Cells',
  notebooks: 'Notebooks',
  hosts: 'Hosts',
  deeds: 'My actions',
} as const;
export type Kind = keyof typeof KINDS;

const KIND_OF: Readonly<Record<HappeningKind, Kind>> = {
  'host-up': 'hosts',
  'host-down': 'hosts',
  'host-suspect': 'hosts',
  opened: 'notebooks',
  closed: 'notebooks',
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
export interface Line {
  readonly key: string;
  readonly at: number;
  readonly kind: Kind;
  /** id of the notebook concerned; '' for a host event */
  readonly notebook: string;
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
export function linesOf(happenings: readonly Happening[]): Line[] {
  const placeOf = ({ at, host }: Happening): string => `${at} ${host}`;
  const lost = new Set(happenings.filter(({ kind }) => kind === 'host-down').map(placeOf));
  return withoutChecks(happenings)
    .filter((each) => each.kind !== 'replica-lost' || !lost.has(placeOf(each)))
    .flatMap(lineOf);
}

/**
 * The scheduler starts a cell without GPUs so that the kernel can check its code, and starts it
 * again if it needs some. Drops the first of those two starts from events that are newest first.
 */
function withoutChecks(happenings: readonly Happening[]): Happening[] {
  const startsLater = new Set<string>();
  return happenings.filter(({ kind, notebook, gpus }) => {
    const isCheck = kind === 'start' && gpus === 0 && startsLater.has(notebook);
    if (kind === 'start' || kind === 'wait') startsLater.add(notebook);
    else if (kind === 'reply') startsLater.delete(notebook);
    return !isCheck;
  });
}

/** Converts an event to a log line, or to none if the user may not see the event's notebook. */
function lineOf(happening: Happening): Line[] {
  const { number, at, kind: what, host, notebook, path, user = '', detail } = happening;
  if (notebook !== '' && path === undefined) return [];
  const text = (jobIdOf(path ?? '') && jobTextOf(happening)) || textOf(happening);
  const isLost = what === 'replica-lost' || (what === 'host-down' && detail === 'lost');
  const isBad = isLost || detail === 'aborted';
  const name =
    path === undefined ? `Host ${host.replace(/^host /, '')}` : titleOf(path, notebook, user);
  return [{ notebook, user, name, key: String(number), at, kind: KIND_OF[what], text, isBad }];
}

/** Beside its owner's name, a job is better known by its program than by its id. */
function titleOf(path: string, id: string, user: string): string {
  if (user === '') return nameOf({ path, id });
  if (path === '') return 'unnamed kernel';
  if (jobIdOf(path) === undefined) return nameOf({ path, id });
  const program = path.slice(path.indexOf('(') + 1, -1);
  return OWN_PROGRAMS.get(program) ?? `job ${program}`;
}

function jobTextOf({ kind, host, gpus, detail }: Happening): string | undefined {
  if (detail === 'adopted') return undefined;
  const texts: Partial<Record<Happening['kind'], string>> = {
    opened: 'entered the queue',
    closed: 'left its host',
    start: `started on ${host}${gpus === 0 ? '' : ` with ${gpusText(gpus)}`}`,
    suspend: 'was suspended for other work',
    resume: `resumed on ${host}`,
    reply: detail === 'completed' ? 'ended' : 'was stopped',
  };
  return texts[kind];
}

function textOf({ kind: what, host, gpus, detail }: Happening): string {
  switch (what) {
    case 'host-up':
      return 'joined';
    case 'host-down':
      return detail === 'lost' ? 'went down' : 'left';
    case 'host-suspect':
      return 'missed heartbeats, and gets no new work until it responds';
    case 'opened':
      return 'was opened';
    case 'closed':
      return 'was shut down';
    case 'migrate':
      return `began moving a replica to ${host}`;
    case 'replica-lost':
      return `lost its replica on ${host}`;
    case 'wait':
      return `had to wait: ${reasonText(detail)}`;
    case 'start':
      if (detail === 'adopted') return `had unfinished work on ${host} when the gateway started`;
      return `started a cell${host === '' ? '' : ` on ${host}`}${gpus === 0 ? '' : ` with ${gpusText(gpus)}`}`;
    case 'park':
      return 'was parked in RAM to make room';
    case 'return':
      return `returned to its GPU on ${host}`;
    case 'suspend':
      return 'was suspended for another cell';
    case 'resume':
      return `resumed its cell on ${host}`;
    case 'reply':
      if (detail === 'completed') return 'finished a cell';
      return `had a cell ${detail === 'aborted' ? 'aborted' : 'rejected'}`;
  }
}
