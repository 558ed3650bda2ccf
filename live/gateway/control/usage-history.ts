import { existsSync, mkdirSync, readdirSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import type { Logger } from 'pino';
import { z } from 'zod';
import type { MonthlyUsage } from '../../protocol/api/admin-types.ts';
import { type StateFile, stateFile } from '../state-file.ts';

const DAY_MS = 86_400_000;
const SECONDS_PER_HOUR = 3_600;
const YEAR_FILE = /^(\d{4})\.json$/;

const YEAR = z.object({
  v: z.literal(1),
  /** GPU-seconds by month (2026-11), user, and day of the month */
  months: z.record(z.string(), z.record(z.string(), z.array(z.number()))),
});

/**
 * GPU time per user and UTC day, kept for ever. Each year has its own file, so only the current
 * year's is rewritten.
 */
export class UsageHistory {
  /** GPU-seconds of each user since this gateway started */
  readonly sinceStart = new Map<string, number>();
  /** true if no usage files existed when this object was created */
  readonly isNew: boolean;
  readonly #place: { folder: string; log: Logger } | undefined;
  readonly #months = new Map<string, Map<string, number[]>>();
  readonly #changedYears = new Set<string>();

  /**
   * Loads the usage records from `place.folder`. Without a folder, they are kept in memory only.
   * @throws NbosError format-version
   */
  constructor(place?: { folder: string; log: Logger }) {
    this.#place = place;
    const names = place && existsSync(place.folder) ? readdirSync(place.folder) : [];
    this.isNew = names.length === 0;
    for (const year of names.flatMap((name) => YEAR_FILE.exec(name)?.[1] ?? []))
      for (const [month, users] of Object.entries(this.#fileOf(year).read()?.months ?? {}))
        this.#months.set(month, new Map(Object.entries(users)));
  }

  /** Records that the user held `gpus` GPUs between two times, in ms since the epoch. */
  count(user: string, gpus: number, fromMs: number, toMs: number): void {
    for (let at = fromMs; at < toMs;) {
      const end = Math.min(toMs, (Math.floor(at / DAY_MS) + 1) * DAY_MS);
      const seconds = (gpus * (end - at)) / 1000;
      this.add(user, at, seconds);
      this.sinceStart.set(user, (this.sinceStart.get(user) ?? 0) + seconds);
      at = end;
    }
  }

  /** Adds GPU-seconds to the day that contains `atMs`. */
  add(user: string, atMs: number, seconds: number): void {
    const date = new Date(atMs);
    const month = date.toISOString().slice(0, 7);
    const users = this.#months.get(month) ?? new Map<string, number[]>();
    const days = users.get(user) ?? [];
    while (days.length < date.getUTCDate()) days.push(0);
    days[date.getUTCDate() - 1]! += seconds;
    this.#months.set(month, users.set(user, days));
    this.#changedYears.add(month.slice(0, 4));
  }

  /** Moves the GPU usage history of user `from` to user `to`. */
  merge(from: string, to: string): void {
    for (const [month, users] of this.#months) {
      const first = Date.parse(`${month}-01`);
      for (const [day, seconds] of (users.get(from) ?? []).entries())
        this.add(to, first + day * DAY_MS, seconds);
      users.delete(from);
    }
  }

  /** Monthly usage between two dates, inclusive. Each is an ISO year, month or day. */
  between(from: string, to: string): MonthlyUsage[] {
    const isWithin = (day: string): boolean => day >= from && day.slice(0, to.length) <= to;
    const rows = [...this.#months].flatMap(([month, users]) => {
      const isWanted = Array.from({ length: 31 }, (_, at) =>
        isWithin(`${month}-${String(at + 1).padStart(2, '0')}`),
      );
      return Array.from(users, ([user, days]) => {
        const seconds = days.reduce((sum, each, at) => (isWanted[at] ? sum + each : sum), 0);
        return { month, user, gpuHours: seconds / SECONDS_PER_HOUR };
      });
    });
    const used = rows.filter(({ gpuHours }) => gpuHours > 0);
    return used.sort((a, b) => (a.month + a.user < b.month + b.user ? -1 : 1));
  }

  /** Writes the changed years' usage files. Throws if a write fails; the next call retries. */
  save(): void {
    if (this.#place === undefined) return;
    for (const year of this.#changedYears) {
      const months = [...this.#months]
        .filter(([month]) => month.startsWith(year))
        .map(([month, users]) => [month, Object.fromEntries([...users].map(rounded))]);
      mkdirSync(this.#place.folder, { recursive: true, mode: 0o700 });
      this.#fileOf(year).write({ v: 1, months: Object.fromEntries(months) });
      this.#changedYears.delete(year);
    }
  }

  #fileOf(year: string): StateFile<z.infer<typeof YEAR>> {
    const { folder, log } = this.#place!;
    return stateFile(join(folder, `${year}.json`), YEAR, ({ err, path }) => {
      // Move the damaged file aside for repair, because the next save would overwrite it.
      const aside = `${path}.damaged-${Date.now()}`;
      renameSync(path, aside);
      log.error(
        { err },
        `the usage of ${year} is damaged, and kept as ${aside}: restore a backup of it`,
      );
    });
  }
}

function rounded([user, days]: [string, number[]]): [string, number[]] {
  return [user, days.map((seconds) => Math.round(seconds * 1000) / 1000)];
}
