import { createHash } from 'node:crypto';
import { mkdirSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { hostname } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { writeFileAtomicallySync } from '../../../util/files/output.ts';
import { parseObject } from '../../protocol/jupyter/json-fields.ts';
import { runningGatewaysFolder } from '../running-systems.ts';

const POLL_MS = 100;
const MAX_EXIT_MS = 30_000;
/** A restart follows the end of a relay within seconds, so older records are deleted. */
const RECORD_MS = 3_600_000;

/** The kernel that a relay has for one client session of VS Code. */
export interface VsCodeSessionRecord {
  /** the relay's process, or 0 once it has let go of the kernel */
  pid: number;
  kernel: string;
  spec: string;
  notebook: string;
  /** set by a later relay that wants the kernel */
  isSuperseded?: true;
}

/**
 * The files by which one user's relays on one machine know of each other. VS Code ends a relay with
 * SIGTERM both to close and to restart, but only after a restart does it use the session id again.
 */
export class VsCodeSessionFiles {
  readonly #folder = join(dirname(runningGatewaysFolder()), 'vscode', hostname());
  readonly #own: string;
  readonly #onNote: (text: string) => void;

  constructor(session: string, onNote: (text: string) => void) {
    this.#own = join(this.#folder, `${createHash('sha256').update(session).digest('hex')}.json`);
    this.#onNote = onNote;
  }

  /** The record of the relay that this one restarts, once that has ended. */
  async restarted(): Promise<VsCodeSessionRecord | undefined> {
    await released(this.#own);
    return read(this.#own);
  }

  write(record: VsCodeSessionRecord): void {
    this.#change(() => writeFileAtomicallySync(this.#own, JSON.stringify(record)));
  }

  get isSuperseded(): boolean {
    return read(this.#own)?.isSuperseded === true;
  }

  /**
   * Asks a notebook's other relays to end, and waits for them. After a lost ssh connection,
   * VS Code's server keeps the old window's relay for hours. Also deletes outdated records.
   */
  async supersede(notebook: string, spec: string): Promise<void> {
    const asked: string[] = [];
    this.#change(() => {
      for (const name of readdirSync(this.#folder)) {
        const path = join(this.#folder, name);
        const record = read(path);
        if (record === undefined || path === this.#own) continue;
        if (!isRunning(record)) {
          if (statSync(path).mtimeMs < Date.now() - RECORD_MS) rmSync(path, { force: true });
        } else if (notebook !== '' && record.notebook === notebook && record.spec === spec) {
          writeFileAtomicallySync(path, JSON.stringify({ ...record, isSuperseded: true }));
          // The pid of a relay that was killed may be another program's by now: wait only once.
          if (!record.isSuperseded) asked.push(path);
        }
      }
    });
    await Promise.all(asked.map(released));
  }

  /** A full home directory must not keep a notebook from opening. */
  #change(work: () => void): void {
    try {
      mkdirSync(this.#folder, { recursive: true, mode: 0o700 });
      work();
    } catch (error) {
      this.#onNote(`Restart may not clear this kernel: ${(error as Error).message}`);
    }
  }
}

function read(path: string): VsCodeSessionRecord | undefined {
  try {
    return parseObject(readFileSync(path)) as VsCodeSessionRecord | undefined;
  } catch {
    return undefined;
  }
}

function isRunning(record: VsCodeSessionRecord | undefined): boolean {
  try {
    return record !== undefined && record.pid > 0 && process.kill(record.pid, 0);
  } catch {
    return false;
  }
}

async function released(path: string): Promise<void> {
  const deadline = performance.now() + MAX_EXIT_MS;
  while (isRunning(read(path)) && performance.now() < deadline) await delay(POLL_MS);
}
