import { readFile } from 'node:fs/promises';
import { NbosError } from '../../../core/errors.ts';
import { finishesWithin } from '../../../util/async/with-timeout.ts';
import { isCount } from '../../protocol/log/type-guards.ts';

/**
 * Result of moving a process's GPU state to or from host memory. After `refused` the process is
 * unchanged; after `failed` it is unusable.
 */
export interface ParkResult {
  readonly state: 'done' | 'refused' | 'failed';
  readonly reason: string;
  /** No process had started CUDA, so no memory was moved. */
  readonly isEmpty?: boolean;
}

const STATES = ['off', 'doubtful', 'on', 'broken'] as const;
const UNSAVED = [
  'nothing',
  'unchecked',
  'copied',
  'partly-copied',
  'cells',
  'until-pause',
] as const;

/** The state of CUDA in a process, as its helper last reported it. */
export interface CudaStatus {
  /**
   * `doubtful`: code has run without a lease, and may have started CUDA without any GPU. `on`: CUDA
   * has started with GPUs. `broken`: a fatal error has occurred, which only a new process clears.
   */
  readonly state: (typeof STATES)[number];
  readonly usedMb: number;
  /** The memory that emptying the caches of its libraries would free; absent if there is none. */
  readonly cacheMb?: number;
  /** False if something is known to prevent moving the kernel's GPU state to host memory. */
  readonly canPark: boolean;
  /**
   * Which changes to GPU variables are not saved yet. `unchecked`: variables that no cell mentioned
   * may have changed. `copied`: the last cell's changes, which wait in host memory for the next
   * `collect`. `cells`: the changes of cells whose saving was postponed because of their GPU state.
   * `until-pause`: those of cells whose saving was postponed to the next pause for another reason.
   */
  readonly unsaved: (typeof UNSAVED)[number];
  /** A widget's callback has looked for a GPU, and CUDA has not started yet. */
  readonly callbacksNeedGpu?: boolean;
}

/** What waits for CUDA in a parked process: a shell's thread, or another thread or a child. */
export type CudaWaiterKind = 'none' | 'shell' | 'thread';

export const CUDA_OFF_STATUS: CudaStatus = {
  state: 'off',
  usedMb: 0,
  canPark: false,
  unsaved: 'nothing',
};

/** A kernel's measured GPU memory, and whether it can be moved to host memory. */
export interface GpuStateSize {
  readonly usedMb: number;
  /** Why the kernel's GPU state cannot be moved to host memory; undefined if it can. */
  readonly reason: string | undefined;
  /** A widget's callback is running, and may occupy the shell for long. */
  readonly isInCallback?: boolean;
}

/** GPU numbers as the kernel's process sees them. */
export interface VisibleGpuNumbers {
  readonly devices: readonly number[];
  /** Further GPUs to make visible when CUDA starts, so that the process can move to them. */
  readonly spare?: readonly number[];
}

/** The least number of GPUs that a cell needs, and the reason as a clause for its user. */
export interface MinGpusWithReason {
  readonly gpus: number;
  readonly why: string;
}

export const NO_GPU_NEED: MinGpusWithReason = { gpus: 0, why: '' };
export const UNCHECKED_CODE_GPU_NEED: MinGpusWithReason = {
  gpus: 1,
  why: 'its code could not be checked',
};

/** GPU requests to one process. They reject `kernel-died` and `kernel-timeout`. */
export interface ProcessGpuClient {
  readonly facts: CudaStatus;
  /**
   * How many GPUs hold the variables that a cell's `code` can reach. With `onDemand` it is at least
   * one, unless all that the code can reach is known to use no GPU.
   */
  needs(code: string, onDemand: boolean): Promise<MinGpusWithReason>;
  /** Whether the cell that runs in the parked process `pid` waits in a call of CUDA. */
  isBlocked(pid: number): Promise<boolean>;
  /** Which thread of the parked process, if any, is blocked in a CUDA call between cells. */
  waiter(): Promise<CudaWaiterKind>;
  /** Changes the GPU memory that PyTorch may take in the running cell. */
  limit(limitMb: number): Promise<void>;
  /** Empties the caches of the process's libraries. Afterwards `facts` has no `cacheMb`. */
  trim(): Promise<void>;
  /**
   * Whether the process can use these GPUs. False if CUDA has already started with none visible.
   */
  finds(shown: VisibleGpuNumbers): Promise<boolean>;
  /** Copies unsaved GPU variables to host memory. If all are copied, `unsaved` becomes `copied`. */
  copy(): Promise<void>;
  /**
   * Moves the GPU state of all of the kernel's CUDA processes to host memory, or of none. During a
   * cell with GPUs, also stops the kernel's other processes. After `done`, the caller must later
   * call `restore`. Neither method works while the kernel is paused. `isBesideCell`: a cell without
   * GPUs is running, and goes on.
   */
  park(limitMs: number, isBesideCell?: boolean): Promise<ParkResult>;
  /**
   * Moves parked state back onto GPUs. `pairs` has the old and the new UUID of every visible GPU,
   * or is empty to use the same GPUs as before.
   */
  restore(
    shown: VisibleGpuNumbers,
    pairs: readonly string[][],
    limitMs: number,
  ): Promise<ParkResult>;
  /**
   * Returns the GPU memory of the kernel's main process, and why the kernel cannot be parked, or
   * ''. `heldMb` is the driver's figure for all its processes, which must fit into free host
   * memory.
   */
  measure(heldMb?: number, parksExportable?: boolean): Promise<GpuStateSize>;
}

/**
 * Timeout of measuring a process's GPU memory. It expires if a cell holds Python's GIL for longer,
 * and the measurement is then tried again later.
 */
const MEASURE_MS = 5_000;
const CHECK_MS = 30_000;
/**
 * A process whose GPU state is in host memory counts as blocked on CUDA if it answers no ping for
 * this long during a request. The timeout is long because the request may itself hold the GIL.
 */
const BLOCKED_MS = 30_000;
/**
 * How long to wait for the Python helper's answer before restoring GPU state anyway. The helper
 * cannot answer while another thread holds the GIL.
 */
const LEND_MS = 1_000;
/**
 * CUDA facts assumed until the Python helper reports any. Parking is worth trying, because child
 * processes may use CUDA even if the kernel's main process does not.
 */
const UNTRIED: CudaStatus = { ...CUDA_OFF_STATUS, canPark: true };

type Answer = Record<string, unknown>;
type Ask = (
  channel: 'shell' | 'control',
  type: string,
  content: object,
  ms?: number,
) => Promise<Answer>;

/** An order for gpu/checkpointer.py of the helper: a function's name, and its arguments. */
export type CheckpointerCall = { action: 'check' | 'inspect' | 'park' | 'restore' } & Record<
  string,
  unknown
>;

export interface HelperGpuClientDependencies {
  readonly ask: Ask;
  checkpoint(python: string, order: CheckpointerCall, limitMs: number): Promise<Answer>;
  /** The running cell. A restore sets its `hasGpus`, because only a lease allows a restore. */
  runningCell(): { hasGpus: boolean } | undefined;
  /** Whether the process computes or waits for a core, which explains a late answer. */
  isRunnable(): boolean;
  /**
   * Whether a GPU allocation is waiting for memory. The allocation may hold the GIL, in which case
   * the Python helper cannot answer.
   */
  isWaitingForRoom(): boolean;
}

/**
 * The data needed to restore a parked kernel. `parked` and `stopped` are opaque lists of processes
 * from the checkpointer program, which are passed back to it.
 */
interface ParkedTree {
  readonly python: string;
  readonly isInCell: boolean;
  readonly roots: unknown;
  readonly parked: unknown;
  readonly stopped: unknown;
  /**
   * True if the last search found no process that had started CUDA since the kernel's GPU state was
   * moved to host memory.
   */
  readonly foundNone?: boolean;
}

/**
 * Implements a kernel's GPU operations, by sending requests to the Python helper inside the kernel
 * and by running the CUDA checkpoint program beside it.
 */
export class HelperGpuClient implements ProcessGpuClient {
  readonly #ask: Ask;
  readonly #deps: HelperGpuClientDependencies;
  #facts = UNTRIED;
  #tree: ParkedTree | undefined;
  /** The helper's `identity()`, with which the checkpointer finds the kernel's processes. */
  #identity: Answer = {};
  #lastMeasure = { heldMb: 0, parksExportable: true };

  constructor(deps: HelperGpuClientDependencies) {
    this.#ask = deps.ask;
    this.#deps = deps;
  }

  get facts(): CudaStatus {
    return this.#facts;
  }

  identify(identity: unknown): void {
    this.#identity = { ...(identity as Answer | undefined) };
  }

  /**
   * Updates `facts` from the `gpu` field of a message from the Python helper. The field is
   * validated, because user code can forge it.
   */
  learn(told: unknown): void {
    const { state, usedMb, cacheMb, canPark, unsaved, callbacksNeedGpu } = (told ??
      {}) as CudaStatus;
    if (STATES.includes(state) && UNSAVED.includes(unsaved) && isCount(usedMb))
      this.#facts = {
        state,
        usedMb,
        ...(cacheMb && isCount(cacheMb) && { cacheMb }),
        canPark: canPark === true,
        unsaved,
        ...(callbacksNeedGpu === true && { callbacksNeedGpu }),
      };
    // Allow parking again: the cell may have ended the child process that prevented it.
    else if (this.#facts.state === 'off') this.#facts = UNTRIED;
  }

  /**
   * Runs `work`, a request to the Python helper. In a parked process, a thread may hold the GIL
   * while it waits for CUDA, so that the helper cannot answer. Returns `blocked()` in that case, so
   * that waiting for `work` does not delay the restore. The process may also be parked after
   * `work` has begun, because parking does not wait until copied GPU variables are written.
   */
  async unlessBlocked<T>(work: () => Promise<T>, blocked: () => T = refuseBlocked): Promise<T> {
    const isParked = (): boolean => this.#tree !== undefined;
    const isSilent = isParked() && !(await this.#askBriefly('ping', {}, MEASURE_MS));
    if (isSilent && !this.#deps.isRunnable()) return blocked();
    const working = work();
    while (!(await finishesWithin(working, MEASURE_MS))) {
      if (!isParked()) continue;
      const answer = await this.#askBriefly('blocked', {}, BLOCKED_MS);
      if (answer === undefined || answer['isShellBlocked'] === true) return blocked();
    }
    return working;
  }

  async needs(code: string, onDemand: boolean): Promise<MinGpusWithReason> {
    const ask = (): Promise<Answer> => this.#ask('shell', 'nbos_needs_request', { code, onDemand });
    // If the parked process is blocked, ask for one GPU: it can run no cell until it is restored.
    const answer = await this.unlessBlocked(ask, () => ({
      cards: 1,
      reason: UNCHECKED_CODE_GPU_NEED.why,
    }));
    const { cards } = answer;
    if (isCount(cards)) return { gpus: cards as number, why: answerOf(answer).reason };
    return onDemand ? UNCHECKED_CODE_GPU_NEED : NO_GPU_NEED;
  }

  async isBlocked(pid: number): Promise<boolean> {
    const answer = await this.#askBriefly('blocked', {}, MEASURE_MS);
    if (answer !== undefined) return answer['isBlocked'] === true;
    // Some thread keeps the GIL. A computation or a disk access would not leave the process asleep.
    const status = await readFile(`/proc/${pid}/status`, 'utf8').catch(() => '');
    return !/^State:\s+[RD]/m.test(status);
  }

  async waiter(): Promise<CudaWaiterKind> {
    const answer = await this.#askBriefly('blocked', { parked: this.#tree?.parked }, BLOCKED_MS);
    // No answer means that a blocked thread holds the GIL, which blocks the shell too.
    if (answer === undefined || answer['isShellBlocked'] === true) return 'shell';
    return answer['isBlocked'] === true ? 'thread' : 'none';
  }

  async limit(limitMb: number): Promise<void> {
    await this.#askBriefly('limit', { limitMb }, LEND_MS);
  }

  async trim(): Promise<void> {
    const usedMb = (await this.#askBriefly('trim', {}, MEASURE_MS))?.['usedMb'];
    // A process that has not answered is not asked again, but parked or ended.
    const { cacheMb: _, ...facts } = this.#facts;
    this.#facts = { ...facts, ...(isCount(usedMb) && { usedMb: usedMb as number }) };
  }

  async finds(shown: VisibleGpuNumbers): Promise<boolean> {
    const { finds, gpu } = await this.#ask('shell', 'nbos_check_request', shown);
    this.learn(gpu);
    return finds !== false;
  }

  async copy(): Promise<void> {
    if (this.#tree !== undefined) return;
    this.learn((await this.#ask('shell', 'nbos_copy_request', {}))['gpu']);
  }

  async park(limitMs: number, isBesideCell = false): Promise<ParkResult> {
    if (this.#tree !== undefined) return this.#parkLatecomers(this.#tree, limitMs);
    const isInCell = this.#deps.runningCell()?.hasGpus === true;
    const plan = await this.#planParking(isInCell, isBesideCell, limitMs);
    if (plan === undefined) {
      const reason = 'the cell keeps the interpreter for itself';
      // The helper will still handle the request, and must not take itself for parked then.
      if (isBesideCell) await this.#askBriefly('unparked', { isInCell, refusal: reason }, LEND_MS);
      return { state: 'refused', reason };
    }
    const isReady = plan['state'] === 'done';
    const answer = isReady ? await this.#checkpoint(plan, isInCell, limitMs) : answerOf(plan);
    if (answer.state === 'refused') this.#facts = { ...this.#facts, canPark: false };
    return answer;
  }

  async #planParking(
    isInCell: boolean,
    isBesideCell: boolean,
    limitMs: number,
  ): Promise<Answer | undefined> {
    if (isInCell)
      return this.#unlessWaiting(this.#askBriefly('park', { isInCell, isBesideCell }, limitMs));
    if (isBesideCell) return this.#askBriefly('park', { isInCell, isBesideCell }, limitMs);
    return this.#ask('control', 'nbos_park_request', { isInCell }, limitMs);
  }

  /**
   * Moves to host memory the GPU state of processes that started CUDA after the rest of their
   * kernel's GPU state was moved there.
   */
  async #parkLatecomers(tree: ParkedTree, limitMs: number): Promise<ParkResult> {
    // `isInCell` keeps the Python helper from calling CUDA in the parked process. The timeout is
    // short because the helper may be unable to get the GIL.
    const plan = await this.#askBriefly('park', { isInCell: true }, MEASURE_MS);
    if (plan !== undefined && plan['state'] !== 'done') return answerOf(plan);
    const { roots } = plan ?? tree;
    const order = { roots, known: [], earlier: tree.parked, lock_ms: Math.ceil(limitMs / 2) };
    const told = await this.#deps.checkpoint(tree.python, { action: 'park', ...order }, limitMs);
    const { state, parked } = told;
    if (state !== 'done' || !Array.isArray(parked)) return answerOf(told);
    // Finding no new CUDA process once is normal: the job may have ended since the poll. Twice
    // in a row means that something other than CUDA keeps the GPU open.
    if (parked.length === 0 && tree.foundNone)
      return { state: 'refused', reason: 'it holds its GPU without CUDA' };
    this.#tree = { ...tree, parked: parked.concat(tree.parked), foundNone: parked.length === 0 };
    return answerOf(told);
  }

  async #checkpoint(plan: Answer, isInCell: boolean, limitMs: number): Promise<ParkResult> {
    const { roots, known } = plan;
    const python = String(plan['python']);
    const order = { roots, known, stops: isInCell, lock_ms: Math.ceil(limitMs / 2) };
    const told = await this.#deps.checkpoint(python, { action: 'park', ...order }, limitMs);
    const { parked, stopped, mayBeDamaged } = told;
    const answer = answerOf(told);
    if (answer.state === 'done') this.#tree = { python, isInCell, roots, parked, stopped };
    else if (answer.state === 'refused') {
      const refusal = { isInCell, refusal: answer.reason, mayBeDamaged };
      const isSilent = this.#deps.isWaitingForRoom();
      await this.#askBriefly('unparked', refusal, isSilent ? LEND_MS : limitMs);
    }
    return Array.isArray(parked) && parked.length === 0 ? { ...answer, isEmpty: true } : answer;
  }

  async restore(
    shown: VisibleGpuNumbers,
    pairs: readonly string[][],
    limitMs: number,
  ): Promise<ParkResult> {
    if (this.#tree === undefined) return { state: 'done', reason: '' };
    const { python, isInCell, parked, stopped } = this.#tree;
    const cell = this.#deps.runningCell();
    const isLate = cell?.hasGpus === false;
    if (isLate) cell.hasGpus = true;
    if (!isInCell) await this.#askBriefly('restore', { ...shown, isLate }, LEND_MS);
    const order = { action: 'restore', parked, stopped, pairs } as const;
    const answer = answerOf(await this.#deps.checkpoint(python, order, limitMs));
    if (answer.state !== 'done') return { ...answer, state: 'failed' };
    this.#tree = undefined;
    // A cell that continues may keep the GIL for long, which is no failure of the restore.
    if (isLate) await this.#askBriefly('unparked', { isInCell, parked }, LEND_MS);
    else if (!isInCell) await this.#ask('control', 'nbos_unparked_request', { isInCell, parked });
    return answer;
  }

  async measure(heldMb = 0, parksExportable = true): Promise<GpuStateSize> {
    this.#lastMeasure = { heldMb, parksExportable };
    const answer = await this.#unlessWaiting(
      this.#ask('control', 'nbos_measure_request', this.#lastMeasure, MEASURE_MS),
    );
    const usedMb = isCount(answer['usedMb']) ? (answer['usedMb'] as number) : 0;
    let { reason } = answerOf(answer);
    const python = answer['checkWith'];
    if (reason === '' && typeof python === 'string')
      ({ reason } = answerOf(await this.#deps.checkpoint(python, { action: 'check' }, CHECK_MS)));
    // The helper drops its host-memory copies of GPU variables when a widget's callback runs.
    // Find that out now, so that the variables are copied again before the process is parked.
    let { unsaved } = this.#facts;
    if (unsaved === 'copied')
      unsaved = UNSAVED.find((each) => each === answer['unsaved']) ?? unsaved;
    this.#facts = { ...this.#facts, usedMb, unsaved, canPark: reason === '' };
    return {
      usedMb,
      reason: reason || undefined,
      ...(answer['isInCallback'] === true && { isInCallback: true }),
    };
  }

  /**
   * Waits for the helper's answer about parking. If a cell's allocation is waiting for memory, the
   * helper may be blocked on the GIL, so the checkpointer program answers instead. The allocation
   * cannot release the GIL: it holds the lock of PyTorch's allocator, and another thread could take
   * the GIL and then deadlock on that lock.
   */
  async #unlessWaiting<Asked>(asked: Promise<Asked>): Promise<Asked | Answer> {
    asked.catch(() => undefined);
    while (!(await finishesWithin(asked, LEND_MS))) {
      if (!this.#deps.isWaitingForRoom() || !this.#deps.runningCell()?.hasGpus) continue;
      const { python, pid, mark } = this.#identity;
      const { heldMb, parksExportable } = this.#lastMeasure;
      const order = { pid, mark, held_mb: heldMb, parks_exportable: parksExportable };
      const told = await this.#deps.checkpoint(
        String(python),
        { action: 'inspect', ...order },
        CHECK_MS,
      );
      // Report a failed inspection as a refusal: inspecting changes nothing, so the process is
      // undamaged.
      const state = told['state'] === 'done' ? 'done' : 'refused';
      return { ...told, state, python, known: [], usedMb: heldMb };
    }
    return asked;
  }

  /** Sends the Python helper a request. Undefined on timeout; the helper still handles it later. */
  #askBriefly(what: string, content: object, ms: number): Promise<Answer | undefined> {
    return this.#ask('control', `nbos_${what}_request`, content, ms).catch((error) => {
      if (error.code !== 'kernel-timeout') throw error;
      return undefined;
    });
  }
}

function refuseBlocked(): never {
  throw new NbosError(
    'kernel-timeout',
    'the parked kernel does not answer, probably because a thread is waiting for its GPU',
    'Run a cell, which gives the GPU back.',
  );
}

function answerOf({ state, reason, evalue }: Answer): ParkResult {
  const known = state === 'done' || state === 'refused' ? state : 'failed';
  return { state: known, reason: String(reason ?? evalue ?? '').slice(0, 200) };
}
