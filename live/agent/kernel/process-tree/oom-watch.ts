import { readFileSync } from 'node:fs';
import { totalmem } from 'node:os';
import { dirname, join } from 'node:path';
import type { ExceededMemoryLimit } from '../../../protocol/exit-diagnosis.ts';
import { tryOrDefault, USER_CGROUP_PREFIX } from './process-tree.ts';

type Counter = readonly [file: string, value: RegExp];

const KILLS = /^oom_kill (\d+)/m;
const NUMBER = /^(\d+)/;
/** Where cgroups count OOM kills and allocations that hit a limit, and where the limit is. */
const V1 = {
  mount: 'sys/fs/cgroup/memory',
  kills: ['memory.oom_control', KILLS],
  hits: ['memory.failcnt', NUMBER],
  limit: ['memory.limit_in_bytes', NUMBER],
} as const;
/** With swap accounting, v1 checks its limit of memory plus swap first, and counts only there. */
const SWAP_HITS: Counter = ['memory.memsw.failcnt', NUMBER];
const SWAP_PEAK: Counter = ['memory.memsw.max_usage_in_bytes', NUMBER];
const SWAP_LIMIT: Counter = ['memory.memsw.limit_in_bytes', NUMBER];
const V2 = {
  mount: 'sys/fs/cgroup',
  kills: ['memory.events', KILLS],
  hits: ['memory.events', /^oom (\d+)/m],
  limit: ['memory.max', NUMBER],
} as const;
const MB = 2 ** 20;

interface Sample {
  readonly hostKills: number;
  /** The counters of each cgroup, innermost first. NaN where a cgroup has none. */
  readonly cgroups: readonly { kills: number; hits: number }[];
}

/**
 * Tells from Linux's counters whether a process that died of SIGKILL was a victim of the OOM
 * killer. The counters name no process, so only kills since the last but one `sample` count.
 */
export class OomKillDetector {
  readonly #root: string;
  readonly #layout: typeof V1 | typeof V2;
  /** The process's memory cgroup and its ancestors. */
  readonly #cgroups: string[];
  #older: Sample;
  #newer: Sample;

  constructor(pid: number, root = '/') {
    this.#root = root;
    const listed = this.#text(`proc/${pid}/cgroup`);
    const ofV1 = /^\d+:memory:(\/.*)$/m.exec(listed)?.[1];
    this.#layout = ofV1 === undefined ? V2 : V1;
    this.#cgroups = [ofV1 ?? /^0::(\/.*)$/m.exec(listed)?.[1] ?? '/'];
    while (this.#cgroups.at(-1) !== '/') this.#cgroups.push(dirname(this.#cgroups.at(-1)!));
    this.#newer = this.#read();
    this.#older = this.#newer;
  }

  /** Call every few seconds. Two samples are kept, because a large process takes long to exit. */
  sample(): void {
    this.#older = this.#newer;
    if (this.#hostKills() > this.#newer.hostKills) this.#newer = this.#read();
  }

  /** The limit at which the OOM killer has just struck, or undefined without evidence of that. */
  limitHit(): ExceededMemoryLimit | undefined {
    const [before, now] = [this.#older, this.#read()];
    const rose = (at: number, counter: 'kills' | 'hits'): boolean =>
      now.cgroups[at]![counter] > before.cgroups[at]![counter];
    const nearest = now.cgroups.findIndex(({ kills }) => kills >= 0);
    if (!(nearest < 0 ? now.hostKills > before.hostKills : rose(nearest, 'kills')))
      return undefined;
    for (const [at, cgroup] of this.#cgroups.entries()) {
      const bytes = this.#count(cgroup, this.#layout.limit);
      if ((rose(at, 'hits') || this.#hasUncountedHit(cgroup)) && bytes < totalmem())
        return cgroup.includes(`/${USER_CGROUP_PREFIX}`)
          ? { of: 'user', mb: Math.round(bytes / MB) }
          : { of: 'cgroup', mb: Math.round(bytes / MB), cgroup };
    }
    // The limit was that of a cgroup that is gone, such as a container's.
    if (nearest >= 0 && rose(nearest, 'hits')) return undefined;
    return { of: 'host', mb: Math.round(totalmem() / MB) };
  }

  /** Linux 6.18 leaves `SWAP_HITS` at 0, so only the peak shows that the limit was reached. */
  #hasUncountedHit(cgroup: string): boolean {
    const hasPeaked = this.#count(cgroup, SWAP_PEAK) >= this.#count(cgroup, SWAP_LIMIT);
    return hasPeaked && this.#count(cgroup, SWAP_HITS) === 0;
  }

  #read(): Sample {
    const { kills, hits } = this.#layout;
    const cgroups = this.#cgroups.map((each) => ({
      kills: this.#count(each, kills),
      hits: this.#count(each, hits) + (this.#count(each, SWAP_HITS) || 0),
    }));
    return { hostKills: this.#hostKills(), cgroups };
  }

  #hostKills(): number {
    return Number(KILLS.exec(this.#text('proc/vmstat'))?.[1]);
  }

  #count(cgroup: string, [file, value]: Counter): number {
    return Number(value.exec(this.#text(join(this.#layout.mount, cgroup, file)))?.[1]);
  }

  #text(path: string): string {
    return tryOrDefault(() => readFileSync(join(this.#root, path), 'utf8'), '');
  }
}
