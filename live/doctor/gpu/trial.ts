import { once } from 'node:events';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { NbosError } from '../../../core/errors.ts';
import {
  type DiscoveredGpu,
  type NvidiaQueryOptions,
  readHelperModuleSource,
} from '../../agent/index.ts';
import type { AdminClient } from '../../client/admin-client.ts';
import { CUDA_SHIM_PENDING_TEXT, type ParkingStatus } from '../../protocol/wire/gpu-memory.ts';
import { TrialNotebook } from './trial-notebook.ts';
import type { GpuTrialEvidence, StepRecord, TrialTranscriptEntry } from './trial-transcript.ts';

/** A step fails if it starts no further cell for this long, because a driver can hang forever. */
const STEP_MS = 100_000;
const POLL_MS = 50;

/** A gateway and a host that only the doctor uses. */
export interface DoctorTrialCluster {
  readonly client: AdminClient;
  readonly workspace: string;
  /** Ends its processes, and deletes its files. */
  stop(): Promise<void>;
}

/** What the command line provides for `nbos doctor --gpu`. */
export interface GpuTrialOptions {
  /** the host's --gpu-device */
  readonly devices: readonly string[];
  /** the systems that serve users with this machine's GPUs */
  readonly services: readonly Pick<AdminClient, 'status'>[];
  readonly evidence: GpuTrialEvidence;
  readonly interrupted: AbortSignal;
  start(gpus: readonly DiscoveredGpu[], parkedMoves: boolean): Promise<DoctorTrialCluster>;
}

export interface TrialHost {
  /** the idle GPUs, in the order of the private system's device numbers */
  readonly gpus: readonly DiscoveredGpu[];
  readonly driver: number;
  readonly nvidia: NvidiaQueryOptions;
}

export interface GpuTrialStep {
  readonly name: string;
  /** the step that must have passed */
  readonly after?: string;
  /** the option that is switched off if the step fails, and the first driver that supports it */
  readonly feature?: { option: 'parking' | 'parkedMoves'; driver: number };
  /** advice after a failure */
  readonly cure?: string;
  /** Why the step cannot run on this host, if it cannot. */
  whyNot?(trial: GpuTrialRunner): string | false | Promise<string | false>;
  /** Returns what was proved, or throws. */
  run(trial: GpuTrialRunner): Promise<string>;
}

/** Runs steps in a private system, and owns that system and its notebooks. */
export class GpuTrialRunner {
  readonly host: TrialHost;
  readonly evidence: GpuTrialEvidence;
  readonly #start: GpuTrialOptions['start'];
  readonly #stopped: AbortSignal;
  readonly #notebooks = new Map<string, TrialNotebook>();
  #system: Promise<DoctorTrialCluster> | undefined;
  #step: { record(cell: TrialTranscriptEntry): void; over: AbortSignal };

  /** When `stopped` aborts, the running step and all later ones are skipped with its reason. */
  constructor(
    host: TrialHost,
    request: Pick<GpuTrialOptions, 'start' | 'evidence'>,
    stopped: AbortSignal,
  ) {
    this.host = host;
    this.evidence = request.evidence;
    this.#start = request.start;
    this.#stopped = stopped;
    this.#step = { record: () => {}, over: stopped };
  }

  async run(step: GpuTrialStep): Promise<StepRecord> {
    const [startedAt, cells] = [performance.now(), [] as TrialTranscriptEntry[]];
    const [result, found] = await this.#attempt(step, cells);
    const ms = Math.round(performance.now() - startedAt);
    const record = { name: step.name, result, found, ms, cells };
    this.evidence.steps.push(record);
    if (step.feature && result !== 'skipped')
      this.evidence.simulator[step.feature.option] = result === 'passed';
    return record;
  }

  async #attempt(
    step: GpuTrialStep,
    cells: TrialTranscriptEntry[],
  ): Promise<[StepRecord['result'], string]> {
    const [{ after, feature }, { driver }, stopped] = [step, this.host, this.#stopped];
    if (stopped.aborted) return ['skipped', stopped.reason];
    if (after && !this.hasPassed(after)) return ['skipped', `it needs the step "${after}"`];
    if (feature && driver < feature.driver) {
      this.evidence.simulator[feature.option] = false;
      return ['skipped', `it needs driver ${feature.driver}, and this is ${driver}`];
    }
    const whyNot = await step.whyNot?.(this);
    if (whyNot) return ['skipped', whyNot];
    const late = new AbortController();
    const timer = setTimeout(() => late.abort(), STEP_MS);
    const over = AbortSignal.any([stopped, late.signal]);
    const record = (cell: TrialTranscriptEntry): void => {
      cells.push(cell);
      timer.refresh();
    };
    this.#step = { record, over };
    const givenUp = once(over, 'abort').then(() => {
      throw new NbosError('gpu-unusable', `no result within ${STEP_MS / 1000} s`);
    });
    try {
      return ['passed', await Promise.race([step.run(this), givenUp])];
    } catch (error) {
      if (stopped.aborted) return ['skipped', stopped.reason];
      // A cell that still runs would keep its GPUs from the next step.
      const isBusy = [...this.#notebooks.values()].some(({ output }) => output !== undefined);
      if (isBusy || over.aborted) await this.stop();
      return ['failed', (error as Error).message];
    } finally {
      clearTimeout(timer);
      late.abort();
    }
  }

  hasPassed(step: string): boolean {
    return this.evidence.steps.some(({ name, result }) => name === step && result === 'passed');
  }

  /** The private system. The arguments apply if it has to be started. */
  async system(gpus = this.host.gpus, parkedMoves = false): Promise<DoctorTrialCluster> {
    const { over } = this.#step;
    over.throwIfAborted();
    const isNew = this.#system === undefined;
    this.#system ??= this.#start(gpus, parkedMoves);
    const system = await this.#system;
    over.throwIfAborted();
    if (!isNew) return system;
    await this.write('nbos_trial.py', await readHelperModuleSource('gpu.trial'));
    // The host's own trial of parking would distort the measurements.
    await this.parking();
    return system;
  }

  /** Waits for the private host's first trials, and returns the result for parking. */
  async parking(): Promise<ParkingStatus> {
    const { client } = await this.system();
    for (;;) {
      const { parking, whyNoRoom } = (await client.status()).hosts[0] ?? {};
      const isOpen = parking?.state === 'trying' || parking?.state === 'waiting';
      if (parking && !isOpen && whyNoRoom !== CUDA_SHIM_PENDING_TEXT) return parking;
      await sleep(POLL_MS, undefined, { signal: this.#step.over });
    }
  }

  /** Writes a new file into the workspace, for kernels of any account. */
  async write(name: string, text = ''): Promise<void> {
    const file = await open(join((await this.system()).workspace, name), 'wx');
    try {
      await file.writeFile(text);
      await file.chmod(0o644);
    } finally {
      await file.close();
    }
  }

  /** The notebook of this name, which is opened at its first use. */
  async notebook(name: string, gpus = 1): Promise<TrialNotebook> {
    const { client } = await this.system();
    const known = this.#notebooks.get(name);
    if (known !== undefined) return known;
    const notebook = new TrialNotebook(client, gpus, (cell) => this.#step.record(cell));
    this.#notebooks.set(name, notebook);
    await notebook.run('# nbos: gpus=0\nimport nbos_trial as trial');
    return notebook;
  }

  async close(name: string): Promise<void> {
    const notebook = this.#notebooks.get(name);
    this.#notebooks.delete(name);
    await notebook?.close();
  }

  /** Waits for a condition, at most until the step is over. Returns the ms that it took. */
  async until(holds: () => boolean | Promise<boolean>): Promise<number> {
    const [startedAt, signal] = [performance.now(), this.#step.over];
    while (!(await holds())) await sleep(POLL_MS, undefined, { signal });
    return Math.round(performance.now() - startedAt);
  }

  async stop(): Promise<void> {
    // A kernel that cannot be shut down ends with its system.
    await Promise.allSettled([...this.#notebooks.keys()].map((name) => this.close(name)));
    // A failed start was reported by its step, and has left nothing behind.
    const system = await this.#system?.catch(() => undefined);
    await system?.stop();
    this.#system = undefined;
  }
}
