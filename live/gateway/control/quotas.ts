import { join } from 'node:path';
import type { Logger } from 'pino';
import { z } from 'zod';
import { sharedGpuChargeMillis } from '../../../core/allocation/shared-gpu-charges.ts';
import type { SchedulerEffect } from '../../../core/effects.ts';
import { NbosError } from '../../../core/errors.ts';
import type { SchedulerEvent } from '../../../core/events.ts';
import { countOwnStuckGpus } from '../../../core/gpus/stuck-gpus.ts';
import { isAwaitingRoom } from '../../../core/state/execution.ts';
import { isShareable, processInContainer } from '../../../core/state/gpu.ts';
import { decayFactor } from '../../../core/state/user-fair-share.ts';
import type { QuotaChange, QuotaUsage, UserUsage } from '../../protocol/api/admin-types.ts';
import { isExtensionKernelId } from '../../protocol/api/extension-kernel-id.ts';
import { JOB_SESSION_ID } from '../../protocol/api/job-types.ts';
import { mapQuotaKinds, QUOTA_DEFINITIONS, type QuotaKind } from '../../protocol/api/quotas.ts';
import type { KernelMeta, LogEntry } from '../../protocol/log/entries.ts';
import { planHistoryTrims, unnamedStatesBudget } from '../../protocol/log/undo-history.ts';
import type { UserLimits, UserResourceUsage } from '../../protocol/wire/user-resource-usage.ts';
import { type StateFile, stateFile } from '../state-file.ts';
import type { PickDependencies } from './dependencies.ts';
import type { LiveKernel } from './kernels/kernel.ts';
import { UsageHistory } from './usage-history.ts';

const DAY_MS = 86_400_000;
const WEEK_DAYS = 7;
const GPU_MS_PER_HOUR = 3_600_000 * 1000;
const BYTES_PER_MB = 1e6;

const MAX = z.number().min(0).optional();
const OWN = z.object({
  ...mapQuotaKinds(() => MAX),
  weight: z.number().positive().optional(),
  priority: z.number().optional(),
});
/**
 * A stored usage figure. A string is read as 0, because versions up to 0.2.0 mistakenly wrote one
 * for a user named `constructor`.
 */
const USED = z.number().or(z.string().transform(() => 0));
const STORED = z.object({
  v: z.literal(1),
  /** quotas, weight and priority that override the defaults, by user */
  own: z.record(z.string(), OWN),
  /** GPU time used, in thousandths of a GPU × ms, by day since the epoch and then by user */
  days: z.record(z.string(), z.record(z.string(), USED)),
});
type Stored = z.infer<typeof STORED>;

export interface QuotaEnforcerOptions
  extends PickDependencies<'loop' | 'table' | 'log' | 'limits'> {
  /** the file that stores quotas and recent usage; if undefined, they are not persisted */
  file: StateFile<Stored> | undefined;
  history?: UsageHistory | undefined;
  /** The latest loads of all users on all hosts. */
  loads?: () => UserResourceUsage[];
  propose(kernel: string, entry: LogEntry): void;
}

/**
 * Tracks usage and enforces per-user quotas. A new kernel is refused if it would exceed a quota,
 * and a GPU cell if its user's GPU-hours are used up. The scheduler enforces the limit on the GPUs
 * that cells hold at once. Running work is never stopped.
 */
export class QuotaEnforcer {
  readonly #options: QuotaEnforcerOptions;
  /**
   * Each user's overrides of the default quotas. This is a Map because a plain object would seem to
   * have a user named `constructor` already.
   */
  readonly #own: Map<string, z.infer<typeof OWN>>;
  readonly #days = new Map<number, Map<string, number>>();
  readonly #history: UsageHistory;
  /** users whose weight and priority were sent to the scheduler */
  readonly #shared = new Set<string>();
  /** kernels that hold GPUs, by session */
  readonly #held = new Map<number, { user: string; gpuMillis: number; since: number }>();

  constructor(options: QuotaEnforcerOptions) {
    this.#options = options;
    const stored = options.file?.read();
    this.#own = new Map(Object.entries(stored?.own ?? {}));
    for (const [day, users] of Object.entries(stored?.days ?? {}))
      this.#days.set(Number(day), new Map(Object.entries(users)));
    this.#history = options.history ?? new UsageHistory();
    // Import the week of usage that earlier versions stored.
    if (this.#history.isNew)
      for (const [day, users] of this.#days)
        for (const [user, used] of users) this.#history.add(user, day * DAY_MS, used / 1e6);
  }

  /** Updates users' GPU usage. Must be called after every event of the scheduler. */
  readonly observe = (event: SchedulerEvent, effects: readonly SchedulerEffect[]): void => {
    const { containers } = this.#options.loop.core.state;
    if (event.kind === 'cards-kept')
      this.#updateUsage(containers.get(event.container)?.session ?? -1);
    else if (event.kind === 'room-awaited') this.#updateUsage(event.session);
    for (const effect of effects)
      if (
        effect.kind === 'execute' ||
        effect.kind === 'resume-execution' ||
        effect.kind === 'reply'
      )
        this.#updateUsage(effect.session);
    for (const [session, { gpuMillis }] of this.#held)
      if (gpuMillis !== this.#gpuMillisOf(session)) this.#updateUsage(session);
  };

  /**
   * The thousandths of a GPU that a kernel holds: those of its running cell, plus those that its
   * process keeps between cells. Of a shared GPU, only the kernel's part counts. A cell that
   * stands still in an allocation is not charged.
   */
  #gpuMillisOf(session: number): number {
    const { state } = this.#options.loop.core;
    const allocated = state.sessions[session];
    if (allocated === undefined) return 0;
    const cell = state.executions.slots[allocated.active];
    if (cell !== undefined && isAwaitingRoom(cell)) return 0;
    const ofCell = this.#cellGpuMillis(session);
    if (!state.sharesGpus) return ofCell + 1000 * countOwnStuckGpus(state, allocated);
    const isShared = cell?.claim && isShareable(state.hosts[cell.host]?.gpus[cell.sharedDevice]);
    if (ofCell > 0 && !isShared) return ofCell;
    return allocated.replicas.reduce((sum, { host: id, container }) => {
      const host = state.hosts[id];
      const proc = host && processInContainer(host, container);
      return proc === undefined ? sum : sum + sharedGpuChargeMillis(state, host!, proc);
    }, 0);
  }

  #cellGpuMillis(session: number): number {
    const { sessions, executions } = this.#options.loop.core.state;
    const cell = executions.slots[sessions[session]?.active ?? -1];
    return cell?.state === 'running' || cell?.state === 'suspending' ? cell.need.gpuMillis : 0;
  }

  /** The total GPUs that the user's kernels were started with, in thousandths, if they count. */
  #startedGpuMillis(name: string): number {
    if (!this.#options.loop.core.state.reserves) return 0;
    let sum = 0;
    for (const { meta, isRetained } of this.#options.table.ofUser(name))
      if (!isRetained) sum += meta.need.gpuMillis;
    return sum;
  }

  #updateUsage(session: number): void {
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
    const day = Math.floor(now / DAY_MS);
    const users = this.#days.get(day) ?? new Map<string, number>();
    const used = Math.max(0, now - held.since) * held.gpuMillis;
    this.#days.set(day, users.set(held.user, (users.get(held.user) ?? 0) + used));
    this.#history.count(held.user, held.gpuMillis / 1000, held.since, now);
    held.since = now;
  }

  /** The usage history, brought up to date. */
  history(): Pick<UsageHistory, 'between' | 'sinceStart'> {
    for (const session of this.#held.keys()) this.#count(session);
    return this.#history;
  }

  /** Persists quotas and usage up to now. A failure is logged. */
  save(): void {
    for (const session of this.#held.keys()) this.#count(session);
    const first = Math.floor(Date.now() / DAY_MS) - WEEK_DAYS + 1;
    for (const day of this.#days.keys()) if (day < first) this.#days.delete(day);
    const own = Object.fromEntries(this.#own);
    const days = [...this.#days].map(([day, users]) => [day, Object.fromEntries(users)]);
    try {
      this.#history.save();
      this.#options.file?.write({ v: 1, own, days: Object.fromEntries(days) });
    } catch (error) {
      this.#options.log.warn({ err: error }, 'quotas and usage were not written down');
    }
  }

  usageOf(name: string): UserUsage {
    return this.usageOfEach([name])[0]!;
  }

  usageOfEach(names: readonly string[]): UserUsage[] {
    const loads = Map.groupBy(this.#options.loads?.() ?? [], ({ user }) => user);
    return names.map((name) => {
      const own = this.#options.table.ofUser(name);
      for (const { session } of own) this.#count(session);
      const open = own.filter(({ isRetained }) => !isRetained);
      return this.#usage(name, open, loads.get(name) ?? []);
    });
  }

  #usage(
    name: string,
    kernels: readonly LiveKernel[],
    loads: readonly { memoryMb: number; cpus: number }[],
  ): UserUsage {
    const first = Math.floor(Date.now() / DAY_MS) - WEEK_DAYS + 1;
    const days = [...this.#days].filter(([day]) => day >= first);
    const gpuMs = days.reduce((sum, [, users]) => sum + (users.get(name) ?? 0), 0);
    const ofCells = kernels.reduce((sum, { session }) => sum + this.#cellGpuMillis(session), 0);
    const gpuMillis = Math.max(this.#startedGpuMillis(name), ofCells);
    const bytes = kernels.reduce(
      (sum, { report }) => sum + report.stateBytes + (report.historyBytes ?? 0),
      0,
    );
    const used: Record<QuotaKind, number> = {
      kernels: kernels.filter(({ meta }) => !isExtensionServer(meta)).length,
      gpus: gpuMillis / 1000,
      gpuHours: gpuMs / GPU_MS_PER_HOUR,
      stateMb: bytes / BYTES_PER_MB,
      // The limits apply to each host, so the fullest host counts.
      memoryMb: Math.max(0, ...loads.map(({ memoryMb }) => memoryMb)),
      cpus: Math.max(0, ...loads.map(({ cpus }) => cpus)),
    };
    const quotas = mapQuotaKinds((kind) => ({ used: used[kind], most: this.#max(name, kind) }));
    return { name, ...quotas, ...this.#shareOf(name) };
  }

  hostLimitsOf(name: string): UserLimits {
    return { memoryMb: this.#max(name, 'memoryMb'), cpus: this.#max(name, 'cpus') };
  }

  /**
   * Trims a kernel's unnamed undo states so that, with the states of other closed notebooks, they
   * fit their share of the disk. Call before shutdown, because the store's copy cannot be trimmed
   * later.
   */
  trimBeforeClosing(id: string, freeBytes: number): void {
    const { table, propose } = this.#options;
    const { report, isArchived } = table.get(id)!;
    if (!report.unnamedBytes || isArchived) return;
    const closed = [...table].filter(({ isRetained }) => isRetained);
    const bytes = closed.reduce(
      (sum, each) => sum + (each.report.historyBytes ?? 0),
      report.unnamedBytes,
    );
    const excess = bytes - unnamedStatesBudget(bytes, freeBytes);
    for (const [, entry] of planHistoryTrims([[id, report.unnamedBytes]], excess))
      propose(id, entry);
  }

  #max(name: string, kind: QuotaKind): number {
    return this.#own.get(name)?.[kind] ?? this.#options.limits[QUOTA_DEFINITIONS[kind].option];
  }

  #shareOf(name: string): { weight: number; priority: number } {
    const { userWeights, userPriorities } = this.#options.loop.core.state.config;
    const of = (numbers: Readonly<Record<string, number>>): number | undefined =>
      Object.hasOwn(numbers, name) ? numbers[name] : undefined;
    const { weight = of(userWeights) ?? 1, priority = of(userPriorities) ?? 0 } =
      this.#own.get(name) ?? {};
    return { weight, priority };
  }

  /**
   * Tells the scheduler a user's weight and priority, and the first time also the stored recent
   * usage.
   */
  sendShare(name: string, isChanged = false): void {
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

  /** Tells the scheduler about changed GPU quotas, for the kernels of one user or of all users. */
  sendGpuLimits(name?: string): void {
    const { loop, table } = this.#options;
    for (const { session, meta } of table) {
      if (name !== undefined && meta.userId !== name) continue;
      const allocated = loop.core.state.sessions[session];
      const gpuMillis = Math.ceil(1000 * this.#max(meta.userId, 'gpus'));
      if (allocated === undefined || gpuMillis === (allocated.quota?.gpuMillis ?? 0)) continue;
      const user = table.numberOfUser(meta.userId);
      loop.post({ kind: 'session-limited', session, user, gpuMillis });
    }
  }

  /**
   * The user's recent average use in thousandths of a GPU, with older use weighted less. Each daily
   * total is treated as spread evenly over its day.
   */
  #lately(name: string): number {
    const { usageMemoryMs } = this.#options.loop.core.state.config;
    const now = Date.now();
    let lately = 0;
    for (const [day, users] of this.#days) {
      const from = day * DAY_MS;
      const to = Math.min(now, from + DAY_MS);
      if (to <= from || !users.has(name)) continue;
      const part = decayFactor(now - to, usageMemoryMs) - decayFactor(now - from, usageMemoryMs);
      lately += (users.get(name)! / (to - from)) * part;
    }
    return Math.round(lately);
  }

  set(name: string, change: QuotaChange): UserUsage {
    const own = { ...this.#own.get(name) };
    for (const kind of Object.keys(change) as (keyof QuotaChange)[]) {
      const max = change[kind] ?? null;
      if (max === null) delete own[kind];
      else own[kind] = max;
    }
    this.#own.set(name, own);
    this.sendShare(name, true);
    this.sendGpuLimits(name);
    this.save();
    return this.usageOf(name);
  }

  /**
   * Drops unnamed undo states if only they put the user over the quota.
   * @throws NbosError quota if this kernel would put its user over a quota
   */
  admit({ userId, need }: Pick<KernelMeta, 'userId' | 'need'>): void {
    const usage = this.usageOf(userId);
    const gpus = need.gpuMillis / 1000;
    refuse(usage, 'kernels', 1);
    const unnamed = this.#unnamedStates(userId);
    const unnamedMb = unnamed.reduce((sum, [, bytes]) => sum + bytes, 0) / BYTES_PER_MB;
    const { used, most } = usage.stateMb;
    refuse({ ...usage, stateMb: { used: used - unnamedMb, most } }, 'stateMb', 0);
    if (gpus > 0) {
      const started = { ...usage.gpus, used: this.#startedGpuMillis(userId) / 1000 };
      refuse({ ...usage, gpus: started }, 'gpus', gpus);
      refuse(usage, 'gpuHours', 0);
    }
    if (most === 0) return;
    const { table, propose } = this.#options;
    // An archived kernel has no log to record this. Its turn comes once it is restored.
    for (const [kernel, entry] of planHistoryTrims(unnamed, (used - most) * BYTES_PER_MB + 1))
      if (!table.get(kernel)!.isArchived) propose(kernel, entry);
  }

  /** The user's kernels with the bytes of their unnamed undo states, longest idle first. */
  #unnamedStates(user: string): [kernel: string, bytes: number][] {
    return [...this.#options.table]
      .filter(
        ({ meta, isRetained, report }) =>
          meta.userId === user && !isRetained && report.historyBytes,
      )
      .sort((a, b) => a.activity.lastActivityMs - b.activity.lastActivityMs)
      .map((kernel) => [kernel.id, kernel.report.unnamedBytes ?? 0]);
  }

  /** Why the user's quotas refuse a cell with this GPU need; '' if they allow it. */
  whyNot(user: string, gpuMillis: number, isJob: boolean): string {
    if (gpuMillis === 0) return '';
    const { gpus, gpuHours } = this.usageOf(user);
    const taken = gpuMillis / 1000;
    if (gpus.most > 0 && taken > gpus.most)
      return `${user} may have ${gpus.most} GPUs, and this ${isJob ? 'job' : 'cell'} takes ${taken}. ${hint(user, 'gpus')}`;
    if (gpuHours.most === 0 || gpuHours.used < gpuHours.most) return '';
    const goesOn = isJob ? '' : 'Cells that begin with "# nbos: gpus=0" go on. ';
    return `${usedUp(user, 'gpuHours', gpuHours)}. ${goesOn}${hint(user, 'gpuHours')}`;
  }
}

/** @throws NbosError quota if adding `more` exceeds the quota, or it is already used up */
function refuse(usage: UserUsage, kind: QuotaKind, more: number): void {
  const { used, most } = usage[kind];
  if (most === 0 || (more === 0 ? used < most : used + more <= most)) return;
  const taken = more === 0 ? '' : `, and this kernel takes ${more} more`;
  // The advice goes into the message, because JupyterLab does not show an error's `hint`.
  const excess = kind === 'kernels' ? ': shut one down first' : taken;
  const { name } = usage;
  throw new NbosError('quota', `${usedUp(name, kind, usage[kind])}${excess}`, hint(name, kind));
}

/** The job of a user's extension server is none of her kernels. */
export function isExtensionServer({ kernel, sessionType }: KernelMeta): boolean {
  return sessionType === JOB_SESSION_ID && isExtensionKernelId(kernel);
}

function usedUp(user: string, kind: QuotaKind, { used, most }: QuotaUsage): string {
  return `${user} has ${Math.round(used * 100) / 100} of ${most} ${QUOTA_DEFINITIONS[kind].unit}`;
}

function hint(user: string, kind: QuotaKind): string {
  return `An administrator can change that on the page People, or with: nbos quota ${user} --${QUOTA_DEFINITIONS[kind].flag} N.`;
}

/** The file of per-user quotas and usage. Without it, all users have the default limits. */
export function quotasFile(folder: string, log: Logger): StateFile<Stored> {
  return stateFile(join(folder, 'quotas.json'), STORED, (fields) =>
    log.error(fields, 'quotas of users are not known'),
  );
}
