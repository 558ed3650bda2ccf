import { createHash } from 'node:crypto';
import pLimit from 'p-limit';
import type { NbosError } from '../../../core/errors.ts';
import type { GpuConsumer } from '../gpu/access-control-types.ts';
import {
  type GpuFeatureTester,
  TRIAL_GPU_MEMORY_MB,
  type TrialFeature,
  type TrialVerdict,
} from '../gpu/gpu-feature-gate.ts';
import { minParkingDriverVersion } from '../gpu/nvidia-smi.ts';
import type { ProcessGpuClient } from '../kernel/kernel-gpu-operations.ts';
import { loadLibcudaStandIn } from '../kernel/memory-requests/libcuda-stand-in.ts';
import type { Logger } from '../raft/options.ts';
import { testLibcudaStandIn } from './libcuda-stand-in-trial.ts';
import {
  readGpuTrialVerdicts,
  type StoredVerdict,
  type TrialConditions,
  type TrialKind,
  UNFINISHED_TRIAL_REASON,
  verdictAppliesTo,
  writeVerdict,
} from './stored-verdicts.ts';
import {
  MAX_TRIAL_STEP_MS,
  TrialKernel,
  type TrialKernelDependencies,
  throwIfTrialFailed,
  trialFailedError,
} from './trial-kernel.ts';

export interface HostTrialsDependencies extends TrialKernelDependencies {
  readonly models: readonly string[];
  /** The host's directory. */
  readonly folder: string;
  readonly log: Logger;
}

const PASSED: TrialVerdict = { kind: 'passed' };

/** Tests parking and the libcuda.so.1 stand-in in a throwaway kernel that starts like a user's. */
export class GpuFeatureTrials implements GpuFeatureTester {
  readonly models: readonly string[];
  readonly #parts: HostTrialsDependencies;
  readonly #writes = pLimit(1);
  #attempt: TrialKernel | undefined;

  constructor(parts: HostTrialsDependencies) {
    this.#parts = parts;
    this.models = parts.models;
  }

  users(): GpuConsumer[] {
    const user = this.#attempt?.user;
    return user?.pid ? [user] : [];
  }

  async recall(subject: TrialFeature, model: string): Promise<TrialVerdict | undefined> {
    try {
      return await (subject === 'parking'
        ? this.#recallParking(model)
        : this.#recallStandIn(model));
    } catch (error) {
      return untried(error);
    }
  }

  async #recallStandIn(model: string): Promise<TrialVerdict | undefined> {
    const library = await loadLibcudaStandIn();
    if ('failure' in library) return { kind: 'impossible', reason: library.failure };
    return this.#stored('stand-in', model);
  }

  async #recallParking(model: string): Promise<TrialVerdict | undefined> {
    const { driver } = await this.#settingOf('parking', model);
    const reason = `it needs driver ${minParkingDriverVersion()}, and this is ${driver}`;
    if (Number.parseInt(driver, 10) < minParkingDriverVersion())
      return { kind: 'impossible', reason };
    const parking = await this.#stored('parking', model);
    if (parking?.kind !== 'passed') return parking;
    const exportable = await this.#stored('exportable', model);
    return exportable && withExportable(exportable);
  }

  async #stored(kind: TrialKind, model: string): Promise<TrialVerdict | undefined> {
    const setting = await this.#settingOf(kind, model);
    const stored = (await readGpuTrialVerdicts(this.#parts.folder, kind)).find(
      (each) => verdictAppliesTo(each, setting) && each.library === setting.library,
    );
    if (stored?.state === 'trying') return { kind: 'impossible', reason: UNFINISHED_TRIAL_REASON };
    if (stored?.state === 'failed') return { kind: 'failed', reason: String(stored.reason) };
    return stored?.state === 'passed' ? PASSED : undefined;
  }

  forget(model: string): Promise<void> {
    return this.#store('parking', model).catch((err) => this.#warn(err));
  }

  async run(
    subject: TrialFeature,
    gpu: number,
    signal: AbortSignal,
    isStandInProven = false,
  ): Promise<TrialVerdict> {
    const model = this.models[gpu]!;
    // The driver may not have answered when the agent started.
    const known = await this.#writes(() => this.recall(subject, model));
    if (known !== undefined && known.kind !== 'failed') return known;
    const attempt = new TrialKernel(
      this.#parts,
      gpu,
      signal,
      subject === 'stand-in' || isStandInProven,
    );
    this.#attempt = attempt;
    const trial =
      subject === 'parking'
        ? this.#tryParking(attempt, model, signal)
        : this.#tryStandIn(attempt, model);
    const verdict = await trial.catch(untried);
    await attempt.end().catch((err) => this.#warn(err));
    this.#attempt = undefined;
    return verdict;
  }

  async #tryStandIn(attempt: TrialKernel, model: string): Promise<TrialVerdict> {
    const error = await testLibcudaStandIn(attempt);
    const verdict = error === '' ? PASSED : failed(error);
    await this.#store('stand-in', model, outcomeOf(verdict)).catch((err) => this.#warn(err));
    return verdict;
  }

  async #tryParking(
    attempt: TrialKernel,
    model: string,
    signal: AbortSignal,
  ): Promise<TrialVerdict> {
    const cuda = await attempt.start();
    throwIfTrialFailed(await attempt.cell(`variables['block'] = fill(${TRIAL_GPU_MEMORY_MB})`));
    const heldMb = await attempt.heldMb();
    throwIfTrialFailed((await attempt.step(cuda.measure(heldMb))).reason ?? '');
    const roundTrip = (check: string) => parkAndRestore(attempt, cuda, heldMb, check);
    const parking = await this.#risk('parking', model, signal, () =>
      roundTrip("verify(variables['block']); require_threads()"),
    );
    if (parking.kind !== 'passed') return parking;

    // Do not repeat the trial of exportable memory if it has hung this host before.
    const earlier = await this.#stored('exportable', model);
    if (earlier?.kind === 'impossible') return withExportable(earlier);
    const exportable = await this.#risk('exportable', model, signal, async () => {
      throwIfTrialFailed(
        await attempt.cell(`variables['block'] = fill_exportable(${TRIAL_GPU_MEMORY_MB})`),
      );
      return roundTrip("verify(variables['block'])");
    });
    return exportable.kind === 'untried' ? exportable : withExportable(exportable);
  }

  /**
   * Runs a part of a trial that may hang the host. Stores the state `trying` first, so that the
   * agent recognises the hang after a restart.
   */
  async #risk(
    kind: TrialKind,
    model: string,
    signal: AbortSignal,
    part: () => Promise<TrialVerdict>,
  ): Promise<TrialVerdict> {
    await this.#store(kind, model, { state: 'trying' });
    const begun = signal.aborted ? Promise.reject(signal.reason) : part();
    const verdict = await begun.catch((error: NbosError): TrialVerdict => {
      if (signal.aborted) return untried(error);
      if (error.code === 'kernel-timeout')
        return { kind: 'impossible', reason: UNFINISHED_TRIAL_REASON };
      return failed(error.message);
    });
    if (verdict.kind !== 'impossible')
      await this.#store(kind, model, outcomeOf(verdict)).catch((err) => this.#warn(err));
    return verdict;
  }

  async #settingOf(kind: TrialKind, model: string): Promise<TrialConditions> {
    const { access } = this.#parts;
    const driver = (await access.driverVersion?.()) ?? '';
    const kernels = access.isContained ? 'containers' : 'processes';
    const built = kind === 'stand-in' ? await loadLibcudaStandIn() : undefined;
    const hash =
      built && 'bytes' in built && createHash('sha256').update(built.bytes).digest('hex');
    return { driver, model, kernels, ...(hash && { library: hash }) };
  }

  #store(
    kind: TrialKind,
    model: string,
    outcome?: Pick<StoredVerdict, 'state' | 'reason'>,
  ): Promise<void> {
    return this.#writes(async () =>
      writeVerdict(this.#parts.folder, await this.#settingOf(kind, model), outcome, kind),
    );
  }

  #warn(err: unknown): void {
    this.#parts.log.warn({ err }, 'a trial was not cleaned up or stored');
  }
}

/** Parks and restores the trial's kernel, then runs the statement `check` to verify its memory. */
async function parkAndRestore(
  attempt: TrialKernel,
  cuda: ProcessGpuClient,
  heldMb: number,
  check: string,
): Promise<TrialVerdict> {
  // Give park and restore a longer timeout than `step`, so that a hang is reported as a timeout and
  // not as an ordinary failure.
  const parked = await attempt.step(cuda.park(2 * MAX_TRIAL_STEP_MS));
  if (parked.state !== 'done' || parked.isEmpty)
    throw trialFailedError(parked.reason || 'the process was not found');
  if (!(await attempt.step(attempt.isFreed())))
    throw trialFailedError('the parked memory stayed on the GPU');
  const restored = await attempt.step(cuda.restore(attempt.shown, [], 2 * MAX_TRIAL_STEP_MS));
  if (restored.state !== 'done') {
    const isFull = ((await attempt.freeMb()) ?? Infinity) < heldMb + TRIAL_GPU_MEMORY_MB;
    if (isFull) return untried(trialFailedError('another process filled the GPU'));
    throw trialFailedError(restored.reason);
  }
  throwIfTrialFailed(await attempt.cell(check));
  return PASSED;
}

function withExportable(exportable: TrialVerdict): TrialVerdict {
  return exportable.kind === 'passed'
    ? PASSED
    : { kind: 'passed', whyNoExportable: exportable.reason };
}

function outcomeOf(verdict: TrialVerdict): Pick<StoredVerdict, 'state' | 'reason'> | undefined {
  if (verdict.kind === 'failed') return { state: 'failed', reason: verdict.reason };
  return verdict.kind === 'passed' ? { state: 'passed' } : undefined;
}

function failed(error: string): TrialVerdict {
  return { kind: 'failed', reason: `its trial failed: ${error}` };
}

function untried(error: unknown): TrialVerdict {
  return { kind: 'untried', reason: `its trial will be repeated (${(error as Error).message})` };
}
