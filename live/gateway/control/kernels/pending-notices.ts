import { LAST_OUTPUT_SEPARATOR } from '../../../protocol/exit-diagnosis.ts';
import type { NoteKind, UserNote } from '../../../protocol/jupyter/user-notes.ts';
import {
  formatUtcDay,
  type LossesBeforeCellStart,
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
  | { kind: 'reopened'; isByName: boolean; lacksUnsaved?: boolean }
  /** The notebook was reopened in another directory. */
  | { kind: 'moved'; from: string }
  /** A returning host has made a kernel of its outdated log. */
  | { kind: 'set-aside'; host: string; notebook: string }
  | { kind: 'site-ended'; isPython: boolean }
  | { kind: 'process-died'; exit: string }
  | { kind: 'new-process'; host: string }
  /** A pin has kept the kernel from hibernating: for the memory of `host`, or else by the timer. */
  | { kind: 'stayed-awake'; pin: string; host: string | undefined }
  /** The cell runs in a new process, which lacks the unsaved values that `lost` describes. */
  | { kind: 'left-behind'; lost: string; hasMoved: boolean; exit?: string | undefined }
  /** The kernel was restored from an older snapshot, because the store's newest one is damaged. */
  | { kind: 'older-save'; store: string }
  | HostsLost;

/** Identifies one process of a kernel. */
interface Process {
  readonly member: number;
  readonly announcedPid?: number | undefined;
}

function isSame(a: Process, b: Process): boolean {
  return a.member === b.member && a.announcedPid === b.announcedPid;
}

interface HostsLost {
  kind: 'hosts-lost';
  isPerCell: boolean;
  /** name of the store that the kernel continues from; '' for none */
  store: string;
  /** execution counts of the cells whose changes the store lacks */
  lost: readonly number[] | 'all' | 'unknown';
}

/** The kinds of notice that stop the user's next cell. */
const LOSSES: readonly KernelNotice['kind'][] = [
  'site-ended',
  'new-process',
  'older-save',
  'hosts-lost',
  'left-behind',
];

function isLoss({ kind }: KernelNotice): boolean {
  return LOSSES.includes(kind);
}

/** What to show under a kernel's next cell. */
export class PendingNotices {
  #all: KernelNotice[] = [];
  #hasSlept = false;
  /** No cell has run since a restart, so a wake brings no variables back. */
  #isEmptied = false;
  /** The process that has values which are not saved, and their description. */
  #holder: (Process & { lost: string; exit?: string }) | undefined;
  /** The last notice about a pin that kept the kernel awake. */
  #toldAwake = '';
  #accepted: LossesBeforeCellStart['accepted'];

  /** What must not stop the user's next cell. */
  get accepted(): LossesBeforeCellStart['accepted'] {
    return this.has('forked') ? 'all' : this.#accepted;
  }

  /** Call when the user has asked for a loss, or an error has reported it. */
  accept(what: 'pins' | 'all'): void {
    if (this.#accepted !== 'all') this.#accepted = what;
  }

  /** The losses that only the gateway knows of. The new process finds the values left behind. */
  get lossTexts(): string[] {
    return this.#all.flatMap((each) =>
      'text' in each || !isLoss(each) || each.kind === 'left-behind' ? [] : sentencesOf(each),
    );
  }

  /** Whether `takeLosses` has anything to do. */
  get awaitsCell(): boolean {
    return this.#accepted !== undefined || this.#all.some(isLoss);
  }

  /** Call when a cell of the user's has run, or a loss has stopped it. */
  takeLosses(): KernelNotice[] {
    const losses = this.#all.filter(isLoss);
    this.#all = this.#all.filter((each) => !isLoss(each));
    this.#accepted = undefined;
    return losses;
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
    this.#all = this.#all.filter(({ kind }) => kind !== 'reopened' && kind !== 'forked');
    this.takeLosses();
    this.forgetHeld();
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

  /**
   * Records the unsaved values that would be lost with this process. Ignores a later process while
   * an earlier process's loss has not been reported.
   */
  heldBy(process: Process | undefined, lost: string): void {
    if (process === undefined || (this.#holder && !isSame(this.#holder, process))) return;
    const { member, announcedPid } = process;
    this.#holder = lost === '' ? undefined : { ...this.#holder, member, announcedPid, lost };
  }

  /** Records why a process has died, for the notice about its unsaved values. */
  processDied(process: Process, exit: string): void {
    if (this.#holder && isSame(this.#holder, process)) this.#holder.exit ??= exit;
  }

  /** Call when the user has discarded the unsaved values, or another message reports the loss. */
  forgetHeld(): void {
    this.#holder = undefined;
  }

  /** Updates the notices about pins. `isLossTold`: the wake-up notice already lists lost values. */
  cellStarts(process: Process | undefined, isLossTold: boolean): void {
    this.#isEmptied = false;
    const holder = this.#holder;
    if (holder !== undefined && process !== undefined && !isSame(holder, process)) {
      this.forgetHeld();
      for (const each of this.#all) if (each.kind === 'reopened') each.lacksUnsaved = true;
      // A reopened kernel has new replicas, even on the same host.
      const hasMoved = holder.member !== process.member && !this.has('reopened');
      if (!isLossTold)
        this.add({ kind: 'left-behind', lost: holder.lost, hasMoved, exit: holder.exit });
    }
    if (this.#hasSlept) this.#all = this.#all.filter(({ kind }) => kind !== 'stayed-awake');
  }

  /** The notices for a cell that starts. Losses stay for its error, unless they are accepted. */
  take(): KernelNotice[] {
    // The cell may start again, as when it asks for a GPU.
    this.#accepted = this.accepted;
    const all = this.#all;
    const isAccepted = ({ kind }: KernelNotice): boolean =>
      this.#accepted === 'all' || (this.#accepted === 'pins' && kind === 'left-behind');
    this.#all = all.filter((each) => isLoss(each) && !isAccepted(each));
    return all.filter((each) => !this.#all.includes(each));
  }
}

const ONLY_PYTHON = 'are lost, because only Python variables are saved: run its cells again.';
const MAY_LACK = 'changes of the last cells may be missing.';
const CELLS_NAMED = 8;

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
      return `${back}, with its ${notice.lacksUnsaved ? 'saved ' : ''}variables. Restart the kernel to begin without them.`;
    }
    case 'moved':
      return `this notebook has moved from ${notice.from}. Its kernel keeps its working directory until you restart it.`;
    case 'set-aside':
      return (
        `${notice.host} is back, with variables that this kernel went on without. They are kept ` +
        `in a kernel of their own: to use them, copy this notebook to ${notice.notebook} and open that.`
      );
    case 'site-ended': {
      const fate = notice.isPython ? `are as they were last saved; ${MAY_LACK}` : ONLY_PYTHON;
      return `the gateway and its hosts ended while this kernel was awake. Its variables ${fate}`;
    }
    case 'process-died':
      return (
        `the process of this kernel had died (${notice.exit.split(LAST_OUTPUT_SEPARATOR)[0]}) and was restarted. ` +
        'Its variables are lost, since only Python variables can be restored: run its cells again.'
      );
    case 'new-process':
      return `this kernel had to leave its host, and has a new process on ${notice.host}. Its variables ${ONLY_PYTHON}`;
    case 'stayed-awake': {
      const when = notice.host ? `${notice.host} was short of memory` : 'it was idle';
      return `this kernel could not hibernate while ${when}. The cause: ${notice.pin}. Close or delete what you no longer need.`;
    }
    case 'left-behind': {
      const what = notice.hasMoved ? 'has moved to another host' : 'has a new process';
      const cause = notice.exit
        ? ` The cause: ${notice.exit.split(LAST_OUTPUT_SEPARATOR)[0]}.`
        : '';
      return `this kernel ${what}. ${notice.lost}${cause}`;
    }
    case 'older-save':
      return `the newest copy of this kernel in ${notice.store} is damaged. Its variables come from an older copy; ${MAY_LACK}`;
    case 'hosts-lost': {
      const hosts = notice.isPerCell
        ? 'the host that had this kernel is'
        : 'all hosts that had this kernel are';
      return `${hosts} lost. Its variables are ${remainsOf(notice)}`;
    }
  }
}

function remainsOf({ store, lost }: HostsLost): string {
  if (lost === 'unknown') return `as ${store} had them; ${MAY_LACK}`;
  if (lost === 'all') {
    const why = store === '' ? 'there is no store' : `${store} had nothing of it yet`;
    return `lost too, since ${why}: run its cells again.`;
  }
  const some = lost.slice(-CELLS_NAMED).map((count) => `[${count}]`);
  const more = lost.length > CELLS_NAMED ? ` and ${lost.length - CELLS_NAMED} before` : '';
  return `as ${store} had them; what ${some.join(', ')}${more} did to them was not saved yet: run that again.`;
}
