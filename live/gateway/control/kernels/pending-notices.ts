import type { ProcessCrash } from '../../../protocol/api/notebook-status.ts';
import { LAST_OUTPUT_SEPARATOR } from '../../../protocol/exit-diagnosis.ts';
import type { NoteKind, UserNote } from '../../../protocol/jupyter/user-notes.ts';
import {
  formatUtcDay,
  type ShutdownStateRef,
  shutdownStateName,
} from '../../../protocol/log/entries.ts';

/** Something that happened to a kernel between cells, and that its user must learn. */
export type KernelNotice =
  /** `text` comes from the component that checked the kernel's directory, secrets or memory. */
  | { kind: 'folder' | 'guessed-folder' | 'secrets' | 'memory'; text: string }
  /** A kernel of another language than Python gets a new process for each cell. */
  | { kind: 'forgets' }
  | { kind: 'forked'; notebook: string; when: string }
  /** The notebook was reopened after a shutdown. `loss` names the cells that the shutdown ended. */
  | { kind: 'fresh-start'; state: ShutdownStateRef; loss: string | undefined }
  /** The notebook has a kernel back that was left behind. `isByName`: the file may be another. */
  | { kind: 'reopened'; isByName: boolean }
  /** The notebook was reopened in another directory. */
  | { kind: 'moved'; from: string }
  /** A returning host has made a kernel of its outdated log. */
  | { kind: 'set-aside'; host: string; notebook: string }
  | { kind: 'process-died'; exit: string }
  /** A pin has kept the kernel from hibernating: for the memory of `host`, or else by the timer. */
  | { kind: 'stayed-awake'; pin: string; host: string | undefined };

/** What to show under a kernel's next cell. */
export class PendingNotices {
  #all: KernelNotice[] = [];
  #hasSlept = false;
  /** No cell has run since a restart, so a wake brings no variables back. */
  #isEmptied = false;
  /** The last notice about a pin that kept the kernel awake. */
  #toldAwake = '';
  #crash: ProcessCrash | undefined;

  /** How the process of the last cell has died, if it has. */
  get crash(): ProcessCrash | undefined {
    return this.#crash;
  }

  crashed(exit: string, lost: string[]): void {
    this.#crash ??= { exit: exit.split(LAST_OUTPUT_SEPARATOR)[0]!, lost };
  }

  /** Call when a cell has ended with a reply of the kernel's process. */
  cellEnded(): void {
    this.#crash = undefined;
  }

  /** Whether the kernel has hibernated since its last cell. */
  get hasSlept(): boolean {
    return this.#hasSlept;
  }

  slept(hasSlept: boolean): void {
    this.#hasSlept = hasSlept && !this.#isEmptied;
  }

  /** Drops the notices which say that variables are back. */
  restarted(): void {
    this.#isEmptied = true;
    this.#hasSlept = false;
    this.#crash = undefined;
    this.lostVariables();
  }

  lostVariables(): void {
    this.#all = this.#all.filter(({ kind }) => kind !== 'reopened' && kind !== 'forked');
  }

  has(kind: KernelNotice['kind']): boolean {
    return this.#all.some((each) => each.kind === kind);
  }

  add(notice: KernelNotice): void {
    this.#all.push(notice);
  }

  remove(kind: KernelNotice['kind']): void {
    this.#all = this.#all.filter((each) => each.kind !== kind);
  }

  /** Adds a notice, if there is one, that outdates all earlier ones. */
  replace(notice: KernelNotice | undefined): void {
    if (notice !== undefined) this.#all = [notice];
  }

  /** Adds a notice that a pin has prevented hibernation, unless that was the last such notice. */
  stayedAwake(pin: string, host?: string): void {
    const told = `${host === undefined} ${pin}`;
    if (told === this.#toldAwake) return;
    this.#toldAwake = told;
    this.#all = this.#all.filter(({ kind }) => kind !== 'stayed-awake');
    this.add({ kind: 'stayed-awake', pin, host });
  }

  cellStarts(): void {
    this.#isEmptied = false;
    if (this.#hasSlept) this.remove('stayed-awake');
  }

  take(): KernelNotice[] {
    return this.#all.splice(0);
  }
}

/** Whether something is lost or wrong. Only such notices go to stderr, which clients show in red. */
export function isWarning(notice: KernelNotice): boolean {
  if (notice.kind === 'fresh-start') return Boolean(notice.loss);
  return !['reopened', 'forked', 'guessed-folder', 'moved', 'stayed-awake'].includes(notice.kind);
}

/** Whether a job's log gets the notice. The other kinds are about variables, which no job has. */
export function isNoticeForJobs({ kind }: KernelNotice): boolean {
  return kind === 'folder' || kind === 'guessed-folder' || kind === 'secrets';
}

const NOTE_KINDS: Partial<Record<KernelNotice['kind'], NoteKind>> = {
  folder: 'kernel',
  'guessed-folder': 'kernel',
  secrets: 'kernel',
  moved: 'kernel',
  memory: 'memory',
};

/** The note that shows a notice. Most notices are about the kernel's variables. */
export function noteForNotice(notice: KernelNotice): UserNote {
  const text = 'text' in notice ? notice.text : sentencesOf(notice);
  return { kind: NOTE_KINDS[notice.kind] ?? 'variables', text };
}

function sentencesOf(notice: Exclude<KernelNotice, { text: string }>): string {
  switch (notice.kind) {
    case 'forgets':
      return 'state of this language is not carried between cells, and this policy ends the process after each.';
    case 'forked':
      return `this kernel is a fork of ${notice.notebook}, with the variables as they were ${notice.when}.`;
    case 'fresh-start': {
      const { state, loss } = notice;
      const kept = `this kernel has started empty. To get back the variables from before its shutdown, run "%undo ${shutdownStateName(state)}" by ${formatUtcDay(state.until)}.`;
      return loss
        ? `${kept} ${loss} Cells that begin with "# nbos: detach" continue after a shutdown.`
        : kept;
    }
    case 'reopened': {
      const back = notice.isByName
        ? 'this notebook has the kernel back that it, or an earlier notebook of its name, had before'
        : 'this notebook has the kernel back that it had before';
      return `${back}, with its saved variables. Restart the kernel to begin without them.`;
    }
    case 'moved':
      return `this notebook has moved from ${notice.from}. Its kernel keeps its working directory until you restart it.`;
    case 'set-aside':
      return (
        `${notice.host} is back, with variables that this kernel went on without. They are kept ` +
        `in a kernel of their own: to use them, copy this notebook to ${notice.notebook} and open that.`
      );
    case 'process-died':
      return (
        `the process of this kernel had died (${notice.exit.split(LAST_OUTPUT_SEPARATOR)[0]}) and was restarted. ` +
        'Its variables are lost, since only Python variables can be restored: run its cells again.'
      );
    case 'stayed-awake': {
      const when = notice.host ? `${notice.host} was short of memory` : 'it was idle';
      return `this kernel could not hibernate while ${when}. The cause: ${notice.pin}. Close or delete what you no longer need.`;
    }
  }
}
