import { type ChildProcess, fork } from 'node:child_process';
import { finished } from 'node:stream/promises';
import { fileURLToPath } from 'node:url';
import { NbosError } from '../../core/errors.ts';
import { cpuMsOf } from './cpu-time.ts';
import { heapFullError } from './heap-limits.ts';
import { type RunWorkerMessage, type SerializedError, serializeError } from './worker-loop.ts';

/** Options of `runPool`: the worker processes, their timeout, and callbacks for results. */
export interface PoolOptions<Run, Outcome> {
  /** the most worker processes to run at the same time */
  readonly jobs: number;
  /** longest that one run may take, ms; its worker is killed then */
  readonly timeoutMs: number;
  /**
   * If true, `timeoutMs` counts the worker's CPU time, so that a busy machine causes no timeouts.
   */
  readonly countsCpuTime?: boolean;
  /** the worker's script, which must call `serveWorkerRequests` */
  readonly worker: URL;
  /** show what the workers print, such as a policy's debugging output */
  readonly forwardsOutput?: boolean | undefined;
  readonly signal?: AbortSignal | undefined;
  /**
   * Builds the serializable message that asks a worker to do `run`; called just before it starts.
   */
  readonly orderOf: (run: Run) => unknown;
  readonly onDone: (run: Run, outcome: Outcome) => void;
  /** called when a run fails; returns whether the pool should continue with the other runs */
  readonly onFailure: (run: Run, error: SerializedError) => boolean;
  readonly onWarning?: ((run: Run, text: string) => void) | undefined;
  /** `done` counts finished runs plus the completed fraction of those in progress */
  readonly onProgress?: ((done: number, total: number) => void) | undefined;
}

/** The longest delay of a timer, about 25 days: a `timeoutMs` for runs that may take any time. */
export const MAX_TIMEOUT_MS = 2 ** 31 - 1;

/** The worker script beside a module: worker.js in a build, or worker.ts in the source. */
export function workerScript(moduleUrl: string): URL {
  return new URL(`./worker.${moduleUrl.endsWith('.ts') ? 'ts' : 'js'}`, moduleUrl);
}

const STDERR_MS = 1_000;
/**
 * When the timeout counts CPU time, a blocked worker would never reach it. So a run also times out
 * after this multiple of `timeoutMs` in wall-clock time.
 */
const SLOWEST = 30;
const POLL_MS = 100;
const KILLED = 'The system does that when it lacks memory: give it more, or use fewer --jobs.';

interface Slot<Run> {
  child: ChildProcess | undefined;
  run: Run | undefined;
  share: number;
  timer: NodeJS.Timeout | undefined;
}

/**
 * Performs runs in forked processes and resolves when all have ended. A worker that dies fails its
 * run only. Workers never outlive the call: they are killed when it ends, however it ends.
 * `onDone` may append to `runs`. Throws `interrupted` when the signal fires, and what `onDone`
 * throws.
 */
export function runPool<Run, Outcome>(
  runs: readonly Run[],
  options: PoolOptions<Run, Outcome>,
): Promise<void> {
  return new Promise((resolve, reject) => new Pool(runs, options, resolve, reject).start());
}

class Pool<Run, Outcome> {
  readonly #runs: readonly Run[];
  readonly #options: PoolOptions<Run, Outcome>;
  readonly #resolve: () => void;
  readonly #reject: (error: unknown) => void;
  readonly #slots: Slot<Run>[];
  readonly #abort = () => this.#end(interruptedError());
  #next = 0;
  #ended = 0;
  #over = false;

  constructor(
    runs: readonly Run[],
    options: PoolOptions<Run, Outcome>,
    resolve: () => void,
    reject: (error: unknown) => void,
  ) {
    this.#runs = runs;
    this.#options = options;
    this.#resolve = resolve;
    this.#reject = reject;
    const count = Math.max(1, Math.min(options.jobs, runs.length));
    this.#slots = Array.from({ length: count }, () => ({
      child: undefined,
      run: undefined,
      share: 0,
      timer: undefined,
    }));
  }

  start(): void {
    const { signal } = this.#options;
    if (signal?.aborted) {
      this.#abort();
      return;
    }
    signal?.addEventListener('abort', this.#abort);
    if (this.#runs.length === 0) this.#end();
    for (const slot of this.#slots) this.#assign(slot);
  }

  #assign(slot: Slot<Run>): void {
    if (this.#over) return;
    const run = this.#runs[this.#next];
    if (run === undefined) {
      if (this.#ended === this.#runs.length) this.#end();
      return;
    }
    this.#next++;
    slot.run = run;
    slot.share = 0;
    slot.child ??= this.#fork(slot);
    this.#watch(slot);
    // Ignore send errors: if the worker has died, its `exit` event reports that.
    slot.child.send(this.#options.orderOf(run) as object, () => undefined);
  }

  #watch(slot: Slot<Run>): void {
    const { timeoutMs, countsCpuTime } = this.#options;
    const before = countsCpuTime ? cpuMsOf(slot.child?.pid) : undefined;
    const latest = performance.now() + SLOWEST * timeoutMs;
    const poll = (): void => {
      const now = cpuMsOf(slot.child?.pid);
      const leftMs = before === undefined || now === undefined ? 0 : timeoutMs - (now - before);
      if (leftMs <= 0 || performance.now() > latest) this.#expire(slot);
      else slot.timer = setTimeout(poll, Math.max(leftMs, POLL_MS));
    };
    slot.timer = setTimeout(poll, timeoutMs);
  }

  #fork(slot: Slot<Run>): ChildProcess {
    const { forwardsOutput } = this.#options;
    // `fork` passes on this process's Node options, such as the heap's limit.
    const child = fork(fileURLToPath(this.#options.worker), [], {
      stdio: ['ignore', forwardsOutput ? 'inherit' : 'ignore', 'pipe', 'ipc'],
      // JSON would lose a trace's typed arrays, and NaN.
      serialization: 'advanced',
    });
    let complaint = '';
    let isHeapFull = false;
    child.stderr!.setEncoding('utf8').on('data', (text: string) => {
      isHeapFull ||= /FATAL ERROR: .*out of memory/.test(complaint + text);
      complaint = (complaint + text).slice(-2000);
      // V8's report on a full heap becomes an error with advice instead.
      if (forwardsOutput && !isHeapFull && !complaint.includes('Last few GCs'))
        process.stderr.write(text);
    });
    child.on('message', (message) => this.#hear(slot, message as RunWorkerMessage<Outcome>));
    child.on('error', (error) => this.#lose(slot, child, crash(error.message)));
    child.on('exit', (code, signal) => {
      const how = signal ? `was ended by ${signal}` : `ended with exit status ${code}`;
      const hint = signal === 'SIGKILL' ? KILLED : '';
      const lose = (): void =>
        this.#lose(
          slot,
          child,
          isHeapFull
            ? serializeError(heapFullError())
            : crash(`its worker process ${how}`, complaint, hint),
        );
      // Wait for the rest of the worker's stderr, which can arrive after `exit`. Limit the wait,
      // because a subprocess started by a policy may keep the pipe open.
      void finished(child.stderr!, { signal: AbortSignal.timeout(STDERR_MS) }).then(lose, lose);
    });
    return child;
  }

  #hear(slot: Slot<Run>, message: RunWorkerMessage<Outcome>): void {
    if (this.#over || slot.run === undefined) return;
    if (message.kind === 'progress') {
      slot.share = message.total > 0 ? Math.min(1, message.done / message.total) : 0;
      this.#report();
    } else if (message.kind === 'warning') {
      this.#options.onWarning?.(slot.run, message.text);
    } else if (message.kind === 'done') {
      const run = this.#finish(slot);
      try {
        this.#options.onDone(run, message.outcome);
      } catch (error) {
        this.#end(error);
      }
      this.#report();
      for (const each of this.#slots) if (each.run === undefined) this.#assign(each);
    } else {
      this.#fail(slot, message.error);
    }
  }

  #expire(slot: Slot<Run>): void {
    const seconds = this.#options.timeoutMs / 1000;
    const child = slot.child;
    slot.child = undefined;
    child?.kill('SIGKILL');
    this.#fail(slot, {
      code: 'experiment-failed',
      message: `it took longer than ${seconds} s`,
      hint: 'Give it longer with --timeout.',
      stack: '',
    });
  }

  #lose(slot: Slot<Run>, child: ChildProcess, error: SerializedError): void {
    if (slot.child !== child) return;
    slot.child = undefined;
    if (this.#over || slot.run === undefined) return;
    this.#fail(slot, error);
  }

  #fail(slot: Slot<Run>, error: SerializedError): void {
    const run = this.#finish(slot);
    const goOn = this.#options.onFailure(run, error);
    this.#report();
    if (goOn) this.#assign(slot);
    else this.#end();
  }

  #finish(slot: Slot<Run>): Run {
    const run = slot.run!;
    clearTimeout(slot.timer);
    slot.run = undefined;
    slot.share = 0;
    this.#ended++;
    return run;
  }

  #report(): void {
    let done = this.#ended;
    for (const slot of this.#slots) done += slot.share;
    this.#options.onProgress?.(done, this.#runs.length);
  }

  #end(error?: unknown): void {
    if (this.#over) return;
    this.#over = true;
    this.#options.signal?.removeEventListener('abort', this.#abort);
    const gone = this.#slots.map((slot) => {
      clearTimeout(slot.timer);
      return slot.child ? ended(slot.child) : undefined;
    });
    // Wait for the workers to exit, so that the caller can remove their temporary folders.
    void Promise.all(gone).then(() =>
      error === undefined ? this.#resolve() : this.#reject(error),
    );
  }
}

function crash(message: string, stack = '', hint = ''): SerializedError {
  return { code: '', message, hint, stack };
}

function ended(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return Promise.resolve();
  return new Promise((resolve) => {
    child.once('exit', () => resolve());
    child.once('error', () => resolve());
    child.kill('SIGKILL');
  });
}

function interruptedError(): NbosError {
  return new NbosError('interrupted', 'the runs were interrupted', 'Start them again.');
}
