import { join } from 'node:path';
import type { Logger } from 'pino';
import { NbosError } from '../../../core/errors.ts';
import { writeFileAtomically } from '../../../util/files/atomic-write.ts';
import { ConditionWaiters } from '../condition-waiters.ts';
import { stateFile } from '../state-file.ts';
import { type JobRecord, STORED_JOBS_SCHEMA, type StoredJobs } from './job-record.ts';

/** Where the list of all users' jobs is kept. */
export interface JobsFile {
  /** @throws NbosError format-version */
  read(): StoredJobs | undefined;
  /** Resolves once the list would survive a power cut. */
  write(text: string): Promise<void>;
  /** Resolves once a gateway that takes over would get what was written. */
  share(): Promise<void>;
}

/** Gives access to jobs.json in `folder`. */
export function jobsFile(folder: string, log: Logger, share: JobsFile['share']): JobsFile {
  const path = join(folder, 'jobs.json');
  const { read } = stateFile(path, STORED_JOBS_SCHEMA, (fields) =>
    log.error(fields, 'the list of jobs is damaged; running jobs continue as plain kernels'),
  );
  return { read, share, write: (text) => writeFileAtomically(path, text) };
}

interface StoreParts {
  file: JobsFile;
  log: Logger;
  records: () => JobRecord[];
  /** Called after each try to store the list, before the next one begins. */
  onTried: () => void;
}

/** Stores the list of jobs, one write at a time. Changes are numbered, and many share a write. */
export class JobStore {
  readonly #parts: StoreParts;
  readonly #waiters = new ConditionWaiters();
  /** the number of the latest change that has got so far */
  readonly #latest = { made: 0, tried: 0, written: 0, stored: 0 };
  #storing: Promise<void> | undefined;
  #isClosed = false;

  constructor(parts: StoreParts) {
    this.#parts = parts;
  }

  get isFailing(): boolean {
    return this.#latest.stored < this.#latest.tried;
  }

  /** Begins to store the records, and returns the number of this change. */
  changed(): number {
    // A microtask later, so that the step which made the change is complete.
    this.#storing ??= Promise.resolve().then(() => this.#storeAll());
    return ++this.#latest.made;
  }

  progressOf(change: number): 'stored' | 'pending' | 'only-written' | 'unwritten' {
    const { tried, written, stored } = this.#latest;
    if (change <= stored) return 'stored';
    if (change > tried) return 'pending';
    return change <= written ? 'only-written' : 'unwritten';
  }

  /**
   * Waits until all changes so far are stored. With `mayFail` one try is enough, as long as this
   * gateway goes on trying.
   * @throws NbosError file-unwritable
   */
  async stored(mayFail = false): Promise<void> {
    const change = this.isFailing ? this.changed() : this.#latest.made;
    await this.#waiters.until(() => this.#isClosed || this.progressOf(change) !== 'pending');
    if (this.progressOf(change) === 'stored' || (mayFail && !this.#isClosed)) return;
    const message = 'the gateway cannot store its list of jobs';
    throw new NbosError('file-unwritable', message, 'Ask the operator to check its disk and log.');
  }

  /** Waits for the write that is under way, which must not replace a later gateway's list. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#waiters.changed();
    await this.#storing;
  }

  async #storeAll(): Promise<void> {
    const { file, log, records, onTried } = this.#parts;
    const latest = this.#latest;
    while (latest.tried < latest.made && !this.#isClosed) {
      const change = latest.made;
      try {
        await file.write(`${JSON.stringify({ v: 1, jobs: records() })}\n`);
        latest.written = change;
        await file.share();
        latest.stored = change;
      } catch (err) {
        if (!this.isFailing) log.error({ err }, 'the list of jobs was not stored, so jobs wait');
      }
      latest.tried = change;
      onTried();
      this.#waiters.changed();
    }
    this.#storing = undefined;
  }
}
