import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { Logger } from 'pino';
import { assertSupportedVersion } from '../../../util/files/format-version.ts';
import { writeFileAtomicallySync } from '../../../util/files/output.ts';
import type { SessionTimelineRow, Workload } from '../../protocol/api/workload-types.ts';

/** The gateway's state for one workload, which is a replay of a usage trace against this system. */
export interface WorkloadEntry {
  readonly workload: Workload;
  rows: Record<string, SessionTimelineRow>;
  /** a gateway of this system, not a user, started the process that replays the workload */
  readonly isOurs: boolean;
  /** performance.now() of the last report from the process that replays the workload */
  heardAt: number;
}

const FILE = 'workload.json';
const FORMAT = 1;

/** Persists the list of workloads, with one folder for each. */
export class WorkloadStore {
  readonly #folder: string;
  readonly #log: Logger;

  constructor(folder: string, log: Logger) {
    this.#folder = folder;
    this.#log = log;
  }

  folderOf(name: string): string {
    return join(this.#folder, name);
  }

  all(): WorkloadEntry[] {
    if (!existsSync(this.#folder)) return [];
    const entries = readdirSync(this.#folder).flatMap((name) => {
      try {
        const path = join(this.#folder, name, FILE);
        const kept = JSON.parse(readFileSync(path, 'utf8'));
        assertSupportedVersion(path, kept, FORMAT);
        const { workload, rows, isOurs } = kept as WorkloadEntry;
        return [{ workload, rows, isOurs, heardAt: performance.now() }];
      } catch (error) {
        this.#log.warn({ err: error, name }, 'a workload cannot be read and is left out');
        return [];
      }
    });
    return entries.sort((a, b) => a.workload.startedAt.localeCompare(b.workload.startedAt));
  }

  /**
   * Saves a workload to disk. A failure is only logged, and the workload then stays in memory until
   * the gateway restarts.
   */
  write({ workload, rows, isOurs }: WorkloadEntry): void {
    const folder = this.folderOf(workload.name);
    try {
      mkdirSync(folder, { recursive: true, mode: 0o700 });
      writeFileAtomicallySync(
        join(folder, FILE),
        JSON.stringify({ v: FORMAT, workload, rows, isOurs }),
      );
    } catch (error) {
      this.#log.warn({ err: error, name: workload.name }, 'a workload could not be written down');
    }
  }

  remove(name: string): void {
    rmSync(this.folderOf(name), { recursive: true, force: true });
  }
}
