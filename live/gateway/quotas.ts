import { join } from 'node:path';
import type { Logger } from 'pino';
import { z } from 'zod';
import { keptAfter } from '../../core/books/share-book.ts';
import { heldGpus } from '../../core/cards/keeping.ts';
import type { Effect } from '../../core/effects.ts';
import { NbosError } from '../../core/errors.ts';
import type { Event } from '../../core/events.ts';
import type { QuotaChange, Used, UserUsage } from '../admin-types.ts';
import type { KernelMeta } from '../log/entries.ts';
import { UsageHistory } from './record/usage.ts';
import type { Uses } from './shared.ts';
import { type StateFile, stateFile } from './state-file.ts';

const DAY_MS = 86_400_000;
const WEEK_DAYS = 7;
const GPU_MS_PER_HOUR = 3_600_000 * 1000;
const BYTES_PER_MB = 1e6;

type Kind = Exclude<keyof QuotaChange, 'weight' | 'priority'>;
/** How people name what there is a limit of, and the option of `nbos quota` for it. */
const WORDS: { readonly [K in Kind]: readonly [what: string, option: string] } = {
  kernels: ['kernels', 'kernels'],
  gpus: ['GPUs in all kernels', 'gpus'],
  gpuHours: ['GPU-hours in 7 days', 'gpu-hours'],
  stateMb: ['MB of variables', 'state-mb'],
};

const MOST = z.number().min(0).optional();
const STORED = z.object({
  v: z.literal(1),
  /** limits of single users */
  own: z.record(
    z.string(),
    z.object({
      kernels: MOST,
      gpus: MOST,
      gpuHours: MOST,
      stateMb: MOST,
      weight: z.number().positive().optional(),
      priority: z.number().optional(),
    }),
  ),
  /** thousandths of a GPU × ms, by day since the epoch and user */
  days: z.record(z.string(), z.record(z.string(), z.number())),
});
type Stored = z.infer<typeof STORED>;

export interface QuotasOptions extends Uses<'loop' | 'table' | 'log' | 'limits'> {
  /** undefined: nothing outlives this gateway */
  file: StateFile<Stored> | undefined;
  history?: UsageHistory | undefined;
}

/**
 * How much each user may have, and has. A new kernel is refused when its user would have too much
 * with it, and a cell that takes GPUs when its user's hours are used up. Nothing that runs ends.
 */
export class Quotas {
  readonly #options: QuotasOptions;
  readonly #stored: Stored;
  readonly #history: UsageHistory;
  /** users whose share core has been told */
  readonly #shared = new Set<string>();
  /** kernels that hold GPUs, by session */
  readonly #held = new Map<number, { user: string; gpuMillis: number; since: number }>();

  constructor(options: QuotasOptions) {
    this.#options = options;
    this.#stored = options.file?.read() ?? { v: 1, own: {}, days: {} };
    this.#history = options.history ?? new UsageHistory();
    // Earlier versions kept a week.
    if (this.#history.isNew)
      for (const [day, users] of Object.entries(this.#stored.days))
        for (const [user, used] of Object.entries(users))
          this.#history.add(user, Number(day) * DAY_MS, used / 1e6);
  }

  /** To be told of every event of core. */
  readonly observe = (event: Event, effects: readonly Effect[]): void => {
    const { containers } = this.#options.loop.core.state;
    if (event.kind === 'cards-kept') this.#look(containers.get(event.container)?.session ?? -1);
    for (const effect of effects)
      if (effect.kind === 'execute' || effect.kind === 'resume-execution')
        this.#look(effect.session);
    for (const [session, { gpuMillis }] of this.#held)
      if (gpuMillis !== this.#gpuMillisOf(session)) this.#look(session);
  };

  /** A kernel holds the GPUs of its cell while that runs, and those that its process keeps. */
  #gpuMillisOf(session: number): number {
    const { state } = this.#options.loop.core;
    const booked = state.sessions[session];
    if (booked === undefined) return 0;
    const cell = state.executions.slots[booked.active];
    const isRunning = cell?.state === 'running' || cell?.state === 'suspending';
    return (isRunning ? cell.need.gpuMillis : 0) + 1000 * heldGpus(state, booked);
  }

  #look(session: number): void {
    const { table } = this.#options;
    const gpuMillis = this.#gpuMillisOf(session);
    const user = table.bySession(session)?.meta.userId;
    this.#count(session);
    if (user === undefined || gpuMillis === 0) this.#held.delete(session);
    else this.#held.set(session, { user, gpuMillis, since: Date.now() });
  }

  #count(session: number): void {
    const held = this.#held.get(session);
    if (held === undefined) return;
    const now = Date.now();
    const day = (this.#stored.days[String(Math.floor(now / DAY_MS))] ??= {});
    day[held.user] = (day[held.user] ?? 0) + Math.max(0, now - held.since) * held.gpuMillis;
    this.#history.count(held.user, held.gpuMillis / 1000, held.since, now);
    held.since = now;
  }

  /** Who has used what, up to this moment. */
  history(): Pick<UsageHistory, 'between' | 'sinceStart'> {
    for (const session of this.#held.keys()) this.#count(session);
    return this.#history;
  }

  /** Writes down what has been used until now. */
  save(): void {
    for (const session of this.#held.keys()) this.#count(session);
    const first = Math.floor(Date.now() / DAY_MS) - WEEK_DAYS + 1;
    for (const day of Object.keys(this.#stored.days))
      if (Number(day) < first) delete this.#stored.days[day];
    try {
      this.#history.save();
      this.#options.file?.write(this.#stored);
    } catch (error) {
      this.#options.log.warn({ err: error }, 'quotas and usage were not written down');
    }
  }

  usageOf(name: string): UserUsage {
    const { table, limits } = this.#options;
    const own = this.#stored.own[name] ?? {};
    const kernels = [...table].filter(({ meta, isKept }) => meta.userId === name && !isKept);
    for (const session of this.#held.keys()) this.#count(session);
    const first = Math.floor(Date.now() / DAY_MS) - WEEK_DAYS + 1;
    const days = Object.entries(this.#stored.days).filter(([day]) => Number(day) >= first);
    const gpuMs = days.reduce((sum, [, users]) => sum + (users[name] ?? 0), 0);
    const gpuMillis = kernels.reduce((sum, { meta }) => sum + meta.need.gpuMillis, 0);
    const bytes = kernels.reduce((sum, { stateBytes }) => sum + stateBytes, 0);
    return {
      name,
      kernels: { used: kernels.length, most: own.kernels ?? limits.kernelsPerUser },
      gpus: { used: gpuMillis / 1000, most: own.gpus ?? limits.gpusPerUser },
      gpuHours: { used: gpuMs / GPU_MS_PER_HOUR, most: own.gpuHours ?? limits.gpuHoursPerWeek },
      stateMb: { used: bytes / BYTES_PER_MB, most: own.stateMb ?? limits.userStateMb },
      ...this.#shareOf(name),
    };
  }

  #shareOf(name: string): { weight: number; priority: number } {
    const { userWeights, userPriorities } = this.#options.loop.core.state.config;
    const of = (numbers: Readonly<Record<string, number>>): number | undefined =>
      Object.hasOwn(numbers, name) ? numbers[name] : undefined;
    const { weight = of(userWeights) ?? 1, priority = of(userPriorities) ?? 0 } =
      this.#stored.own[name] ?? {};
    return { weight, priority };
  }

  /** Tells core a user's weight and priority; the first time also what earlier gateways counted. */
  tellShare(name: string, isChanged = false): void {
    const { loop, table } = this.#options;
    const isKnown = this.#shared.has(name);
    if (!loop.core.state.takesTurns || (isKnown && !isChanged)) return;
    this.#shared.add(name);
    const lately = isKnown ? {} : { latelyGpuMillis: this.#lately(name) };
    loop.post({
      kind: 'user-shared',
      user: table.numberOfUser(name),
      ...this.#shareOf(name),
      ...lately,
    });
  }

  /** Usage is kept by the day, so it is taken as spread evenly over each. */
  #lately(name: string): number {
    const { usageMemoryMs } = this.#options.loop.core.state.config;
    const now = Date.now();
    let lately = 0;
    for (const [day, users] of Object.entries(this.#stored.days)) {
      const from = Number(day) * DAY_MS;
      const to = Math.min(now, from + DAY_MS);
      if (to <= from || !Object.hasOwn(users, name)) continue;
      const part = keptAfter(now - to, usageMemoryMs) - keptAfter(now - from, usageMemoryMs);
      lately += (users[name]! / (to - from)) * part;
    }
    return Math.round(lately);
  }

  /** New limits for one user. */
  set(name: string, change: QuotaChange): UserUsage {
    const own = { ...this.#stored.own[name] };
    for (const kind of Object.keys(change) as (keyof QuotaChange)[]) {
      const most = change[kind] ?? null;
      if (most === null) delete own[kind];
      else own[kind] = most;
    }
    this.#stored.own[name] = own;
    this.tellShare(name, true);
    this.save();
    return this.usageOf(name);
  }

  /** @throws NbosError quota when the user would have too much with this kernel */
  admit({ userId, need }: KernelMeta): void {
    const usage = this.usageOf(userId);
    const gpus = need.gpuMillis / 1000;
    refuse(usage, 'kernels', 1);
    refuse(usage, 'stateMb', 0);
    if (gpus === 0) return;
    refuse(usage, 'gpus', gpus);
    refuse(usage, 'gpuHours', 0);
  }

  /** Why a cell that takes so many GPUs is not run; '' when it is. */
  whyNot(user: string, gpuMillis: number): string {
    if (gpuMillis === 0) return '';
    const { gpus, gpuHours } = this.usageOf(user);
    const taken = gpuMillis / 1000;
    if (gpus.most > 0 && taken > gpus.most)
      return `${user} may have ${gpus.most} GPUs, and this cell takes ${taken}. ${hint(user, 'gpus')}`;
    if (gpuHours.most === 0 || gpuHours.used < gpuHours.most) return '';
    const goesOn = 'Cells that begin with "# nbos: gpus=0" go on';
    return `${usedUp(user, 'gpuHours', gpuHours)}. ${goesOn}. ${hint(user, 'gpuHours')}`;
  }
}

/** @throws NbosError quota when `more` is too much, or all is used up already */
function refuse(usage: UserUsage, kind: Kind, more: number): void {
  const { used, most } = usage[kind];
  if (most === 0 || (more === 0 ? used < most : used + more <= most)) return;
  const wish = more === 0 || kind === 'kernels' ? '' : `, and this kernel takes ${more} more`;
  const { name } = usage;
  throw new NbosError('quota', `${usedUp(name, kind, usage[kind])}${wish}`, hint(name, kind));
}

function usedUp(user: string, kind: Kind, { used, most }: Used): string {
  return `${user} has ${Math.round(used * 100) / 100} of ${most} ${WORDS[kind][0]}`;
}

function hint(user: string, kind: Kind): string {
  return `An administrator can change that: nbos quota ${user} --${WORDS[kind][1]} N.`;
}

/** Limits and use of all users. Without the file all users have what the options say. */
export function quotasFile(folder: string, log: Logger): StateFile<Stored> {
  return stateFile(join(folder, 'quotas.json'), STORED, (fields) =>
    log.error(fields, 'quotas of users are not known'),
  );
}
