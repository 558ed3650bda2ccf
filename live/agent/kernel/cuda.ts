import { isCount } from '../../log/value-checks.ts';
import { type Held, holdProcess, type ParkAnswer } from './held-process.ts';

export type { ParkAnswer };

const STATES = ['off', 'doubtful', 'on', 'broken'] as const;
const UNSAVED = ['nothing', 'unchecked', 'copied', 'partly-copied', 'cells'] as const;

/** The state of CUDA in a process, as its helper last reported it. */
export interface CudaFacts {
  /**
   * `doubtful`: code has run without a lease, and may have started CUDA without any GPU. `on`: CUDA
   * has started with GPUs. `broken`: a fatal error has occurred, which only a new process clears.
   */
  readonly state: (typeof STATES)[number];
  readonly usedMb: number;
  readonly canPark: boolean;
  /**
   * GPU state that is not recorded yet. `unchecked`: there may be changes to variables that no cell
   * named. `copied`: the last cell's changes, all in host memory for the next `collect`. `cells`:
   * changes of cells whose saving was postponed.
   */
  readonly unsaved: (typeof UNSAVED)[number];
}

export const NO_CUDA: CudaFacts = { state: 'off', usedMb: 0, canPark: false, unsaved: 'nothing' };

/** GPU numbers as the kernel's process sees them. */
export interface ShownDevices {
  readonly devices: readonly number[];
  /** Further GPUs to make visible when CUDA starts, so that the process can move to them. */
  readonly spare?: readonly number[];
}

/** GPU requests to one process. They reject `kernel-died` and `kernel-timeout`. */
export interface KernelCuda {
  readonly facts: CudaFacts;
  /** How many GPUs are needed for the variables that this code can reach. */
  needs(code: string): Promise<number>;
  /** False if CUDA has started without GPUs, and so cannot find these. */
  finds(shown: ShownDevices): Promise<boolean>;
  /** May be called while the process does other work. */
  park(limitMs: number): Promise<ParkAnswer>;
  /** `pairs`: the old and the new UUID of every visible card; none for the same cards. */
  restore(shown: ShownDevices, pairs: readonly string[][], limitMs: number): Promise<ParkAnswer>;
  /** While a cell runs: its GPU memory now, and why it cannot be parked, or ''. */
  measure(): Promise<{ usedMb: number; reason: string }>;
  /** Parks the process in the middle of its cell. */
  hold(limitMs: number): Promise<Held | ParkAnswer>;
}

/** Longest timer delay. Stands in for no timeout, since a suspension may last indefinitely. */
const LONGEST_MS = 2 ** 31 - 1;
/** Timeout of `measure`. A cell that holds the GIL for longer is asked again later. */
const MEASURE_MS = 5_000;

type Answer = Record<string, unknown>;
type Ask = (channel: 'shell' | 'control', type: string, of: object, ms?: number) => Promise<Answer>;

/** KernelCuda over the helper's messages. */
export class HelperCuda implements KernelCuda {
  readonly #ask: Ask;
  readonly #spool: () => string;
  #facts = NO_CUDA;

  constructor(ask: Ask, spool: () => string) {
    this.#ask = ask;
    this.#spool = spool;
  }

  get facts(): CudaFacts {
    return this.#facts;
  }

  /** Updates the facts from the `gpu` field of a record or reply. User code can forge it. */
  learn(told: unknown): void {
    const { state, usedMb, canPark, unsaved } = (told ?? {}) as CudaFacts;
    if (STATES.includes(state) && UNSAVED.includes(unsaved) && isCount(usedMb))
      this.#facts = { state, usedMb, canPark: canPark === true, unsaved };
  }

  async needs(code: string): Promise<number> {
    const { cards } = await this.#ask('shell', 'nbos_needs_request', { code });
    return isCount(cards) ? (cards as number) : 0;
  }

  async finds(shown: ShownDevices): Promise<boolean> {
    const { finds, gpu } = await this.#ask('shell', 'nbos_check_request', shown);
    this.learn(gpu);
    return finds !== false;
  }

  async park(limitMs: number): Promise<ParkAnswer> {
    const asked = { lockMs: Math.ceil(limitMs / 2) };
    const answer = answerOf(await this.#ask('control', 'nbos_park_request', asked, limitMs));
    if (answer.state === 'refused') this.#facts = { ...this.#facts, canPark: false };
    return answer;
  }

  async restore(shown: ShownDevices, pairs: readonly string[][], limitMs: number) {
    const asked = { ...shown, pairs };
    return answerOf(await this.#ask('control', 'nbos_restore_request', asked, limitMs));
  }

  async measure(): Promise<{ usedMb: number; reason: string }> {
    const answer = await this.#ask('control', 'nbos_measure_request', {}, MEASURE_MS);
    const usedMb = isCount(answer['usedMb']) ? (answer['usedMb'] as number) : 0;
    const { reason } = answerOf(answer);
    this.#facts = { ...this.#facts, usedMb, canPark: reason === '' };
    return { usedMb, reason };
  }

  hold(limitMs: number): Promise<Held | ParkAnswer> {
    const lockMs = Math.ceil(limitMs / 2);
    const ask = async (name: string): Promise<ParkAnswer> =>
      answerOf(await this.#ask('control', 'nbos_suspend_request', { name, lockMs }, LONGEST_MS));
    return holdProcess(this.#spool(), ask, limitMs);
  }
}

function answerOf({ state, reason, evalue }: Answer): ParkAnswer {
  const known = state === 'done' || state === 'refused' ? state : 'failed';
  return { state: known, reason: String(reason ?? evalue ?? '').slice(0, 200) };
}
