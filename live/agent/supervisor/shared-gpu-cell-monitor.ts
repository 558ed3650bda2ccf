import { CUDA_CONTEXT_MB } from '../../../core/gpus/memory-booking.ts';
import { runInBackground } from '../../../util/async/background.ts';
import { finishesWithin } from '../../../util/async/with-timeout.ts';
import { cellOrJobNoun } from '../../protocol/api/job-types.ts';
import { encodeUtf8 } from '../../protocol/jupyter/headers.ts';
import { parseObject } from '../../protocol/jupyter/json-fields.ts';
import type { JupyterMessage } from '../../protocol/jupyter/message.ts';
import { buildStreamNote } from '../../protocol/jupyter/user-notes.ts';
import { unsavedStateText } from '../../protocol/log/reasons-to-keep-process.ts';
import { gbText } from '../../protocol/wire/gpu-memory.ts';
import type { MakeRoomResult } from '../gpu/ledger/make-room.ts';
import { GpuOomDetector, mayBeGpuOomFailure } from './gpu-oom-detector.ts';
import type { SupervisedCell } from './state.ts';
import type { SupervisedProcess, SupervisedProcessDependencies } from './supervised-process.ts';

const TORCH_SIZES = /Tried to allocate ([\d.]+) GiB.*?total capacity of ([\d.]+) GiB/;

/** The size of the allocation in PyTorch's error, if it is larger than the whole GPU; otherwise 0. */
function oversizedMb(error: string): number {
  const [, wanted, total] = TORCH_SIZES.exec(error) ?? [];
  return Number(wanted) > Number(total) ? 1024 * Number(wanted) : 0;
}
/** How long a cell's reply waits for the driver's reading. */
const MAX_READ_MS = 500;
const CHECK_MS = 500;
/** A neighbour that left this shortly before an error was seen may still have caused it. */
const NEIGHBOUR_MS = 3_000;
const HELP_AGAIN_MS = 30_000;
/** Longer than the wait for a short cell, which needs no explanation. */
const ROOM_NOTICE_MS = 12_000;
const NO_LIMIT_MB = 2 ** 30;

/** Follows a cell that runs on a shared GPU: its memory limit, and an out-of-memory error. */
export class SharedGpuCellMonitor {
  readonly cell: SupervisedCell;
  /** The cell has run out of memory while other kernels held some, or beside a larger GPU. */
  isExhausted = false;
  readonly #deps: SupervisedProcessDependencies;
  readonly #process: SupervisedProcess;
  readonly #before: { usedMb: number; kept: string };
  #limitMb: number;
  #neighbours = { mb: 0, at: Number.NEGATIVE_INFINITY };
  #checkAt: number;
  #helpAt = 0;
  #hasExplainedWait = false;
  /** The answer to the cell's latest request for room. An interrupt leaves it `unanswered`. */
  #room: MakeRoomResult | 'unanswered' | undefined;
  #hadTooLarge = false;
  readonly #errors = new GpuOomDetector();

  constructor(
    deps: SupervisedProcessDependencies,
    process: SupervisedProcess,
    cell: SupervisedCell,
  ) {
    this.cell = cell;
    this.#deps = deps;
    this.#process = process;
    this.#checkAt = deps.now() + CHECK_MS;
    this.#limitMb = this.#dueLimitMb();
    this.#before = { usedMb: process.cuda.usedMb, kept: JSON.stringify(deps.devices.kept()) };
    this.#noteNeighbours();
  }

  /** Whether the scheduler must hear of the process before it hears of the cell's end. */
  get hasNews(): boolean {
    return this.isExhausted || JSON.stringify(this.#deps.devices.kept()) !== this.#before.kept;
  }

  /**
   * Updates the cell's memory limit, which depends on the other cells on its GPU.
   * Call while the cell runs and no task is under way.
   */
  tick(): void {
    const { devices, now, log, kernel } = this.#deps;
    if (now() < this.#checkAt) return;
    this.#checkAt = now() + CHECK_MS;
    this.#noteNeighbours();
    const { cudaControl: cards } = this.#process;
    // A process that waits for memory holds the lock that setting a limit needs.
    if (cards === undefined || devices.awaitedMb() > 0) return;
    const limitMb = this.#dueLimitMb();
    if (limitMb === this.#limitMb) return;
    this.#limitMb = limitMb;
    runInBackground(log, "a cell's memory limit was not changed", cards.limit(limitMb), { kernel });
  }

  #dueLimitMb(): number {
    const { devices, limits } = this.#deps;
    return devices.limitMb(limits.askForRoom > 0) ?? NO_LIMIT_MB;
  }

  #noteNeighbours(): void {
    const mb = this.#deps.devices.neighboursMb();
    if (mb > 0) this.#neighbours = { mb, at: this.#deps.now() };
  }

  heard(message: JupyterMessage): void {
    if (!this.#errors.read(message) || !this.#isJob || this.#deps.now() < this.#helpAt) return;
    this.#helpAt = this.#deps.now() + HELP_AGAIN_MS;
    queueMicrotask(() => this.#helpJob());
  }

  /**
   * A terminal may stay open for days, so it is told at once. It has no cell to repeat, so it also
   * gets the room in which its next program can start CUDA.
   */
  #helpJob(): void {
    const { devices, log, kernel } = this.#deps;
    if (!this.isExhausted) this.#explain(0);
    const made = devices.makeRoom({
      mb: CUDA_CONTEXT_MB,
      signal: AbortSignal.timeout(HELP_AGAIN_MS),
    });
    runInBackground(log, 'no room was made for a job', made, { kernel });
  }

  get #isJob(): boolean {
    return cellOrJobNoun(this.#deps.table.log.meta) === 'job';
  }

  /** Measures what the cell has left on the GPU, and explains an error that sharing has caused. */
  async finish(reply: JupyterMessage, captureMs: number): Promise<void> {
    const { devices, log, kernel } = this.#deps;
    const { evalue = '' } = parseObject(reply.content) ?? {};
    const { state, usedMb } = this.#process.cuda;
    const usesCuda = state === 'on' || devices.kept() !== undefined;
    const isNamed = this.#errors.isNamedIn(reply);
    // Asking the driver takes tens of milliseconds, so the reply waits for that only if the size is
    // known to have changed. Of libraries other than PyTorch, that is not known.
    const isMeasured = state === 'on' && devices.kept() !== undefined;
    if (isNamed || (usesCuda && (!isMeasured || usedMb !== this.#before.usedMb))) {
      if (await finishesWithin(devices.read(), MAX_READ_MS)) devices.measureContext(usedMb);
    } else if (usesCuda && usedMb === 0)
      runInBackground(log, 'the memory of the GPUs was not read', devices.read(), { kernel });
    if (this.#isJob) return;
    if (!this.#errors.hasFailed(reply, usesCuda, devices.hasProgramLeft())) {
      if (devices.shownTakenMb() > 0 && mayBeGpuOomFailure(reply)) this.#explainShownMemory();
      // Code such as a batch size finder has caught the error, and may have chosen a smaller size.
      else if (this.#hadTooLarge && devices.outsider())
        this.#say(`an allocation of this cell did not fit on its GPU.${this.#outsiderText()}`);
      return;
    }
    if (this.#room === 'unanswered') {
      this.#say('this cell was interrupted while it waited for GPU memory, hence the error.');
      return;
    }
    const leastMb = oversizedMb(String(evalue));
    if (leastMb > 0) this.#room = 'too-large';
    this.#explain(captureMs, leastMb);
    devices.ranOutOfMemory(this.isExhausted);
  }

  /** Says why memory ran out `agoMs` ago, unless the cell would have failed on any empty GPU. */
  #explain(agoMs: number, leastMb = 0): void {
    const { devices, now } = this.#deps;
    this.#noteNeighbours();
    const wasShared =
      this.#room !== 'too-large' && now() - this.#neighbours.at <= NEIGHBOUR_MS + agoMs;
    const outside = this.#outsiderText();
    const failure = `this ${this.#isJob ? 'job' : 'cell'} ran out of memory on`;
    if (!wasShared && !devices.hasRoomierGpu(leastMb)) {
      if (outside && leastMb === 0) this.#say(`${failure} its GPU.${outside}`);
      return;
    }
    this.isExhausted = true;
    const where = wasShared
      ? `a GPU that it shared. Others had used or reserved ${gbText(this.#neighbours.mb)} of it`
      : 'its GPU, but another one of this server has more';
    const whyNoRoom = wasShared && devices.whyNoRoom();
    const cause = whyNoRoom
      ? ` Asking for room is off, because ${whyNoRoom}: tell your administrator.`
      : '';
    this.#say(`${failure} ${where}.${outside} ${this.#advice(wasShared)}${cause}`);
  }

  /** A library that reads the free memory may refuse with an error of its own, and never allocate. */
  #explainShownMemory(): void {
    const { devices } = this.#deps;
    this.isExhausted = true;
    devices.ranOutOfMemory(true);
    this.#say(
      `this cell read the free memory of a GPU that it shared, and may have failed for lack of it. Others had used ${gbText(devices.shownTakenMb())}. ${this.#advice(true)} With %%gpus 1, a cell always has the whole GPU.`,
    );
  }

  #advice(wasShared: boolean): string {
    if (this.#isJob) return 'For a whole GPU, use nbos run --gpus 1.';
    const held = unsavedStateText(this.#deps.table.log);
    const stuckMb = this.#deps.devices.stuckMb();
    if (stuckMb > 0) {
      const stuck = `${gbText(stuckMb)} stay with notebooks that can be neither parked nor restarted; nbos status lists them as stuck.`;
      // Two stuck notebooks cannot wait for each other, so a plain repeat may fail again at once.
      return held === ''
        ? `${stuck} Run the cell again unchanged, and it waits for more memory.`
        : `${stuck} Your notebook cannot give way either (${held}). Delete that, or restart the kernel, which loses your variables. Then run the cell again, and it waits for any GPU with more room.`;
    }
    return wasShared || held === ''
      ? 'Run it again unchanged, and it gets a turn with all the memory that can be freed.'
      : `Moving to the other GPU would lose ${held}. Delete that, and run the cell again.`;
  }

  #outsiderText(): string {
    const outsider = this.#deps.devices.outsider();
    if (outsider === undefined) return '';
    return ` A program outside NotebookOS, process ${outsider.pid} (${outsider.name}), holds ${gbText(outsider.mb)} of that GPU and never gives way.`;
  }

  /** Resolves true once there is room. Tells the user, once in a cell, why that takes long. */
  async awaitRoom(room: Promise<MakeRoomResult>, withdrawn: AbortSignal): Promise<boolean> {
    this.#room = 'unanswered';
    // Batch clients send no cell id, and would store the note as output.
    const isWatched = parseObject(encodeUtf8(this.cell.submit.metadata))?.['cellId'] !== undefined;
    const isSlow = isWatched && !(await finishesWithin(room, ROOM_NOTICE_MS));
    // The gateway has its own notice for a cell in the queue.
    if (isSlow && !this.#hasExplainedWait && this.#deps.devices.awaitedMb() === 0) {
      this.#hasExplainedWait = true;
      this.#say('an allocation waits for other notebooks to free GPU memory.');
    }
    const answer = await room;
    if (!withdrawn.aborted) this.#room = answer;
    this.#hadTooLarge ||= answer === 'too-large';
    return answer === 'made';
  }

  #say(text: string): void {
    const { kernel, notify } = this.#deps;
    const message = buildStreamNote('gpu', text, encodeUtf8(this.cell.submit.header), kernel);
    notify({ kind: 'message', channel: 'iopub', message });
  }
}
