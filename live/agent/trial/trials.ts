import { createHash } from 'node:crypto';
import pLimit from 'p-limit';
import type { NbosError } from '../../../core/errors.ts';
import type { GpuUser } from '../gpu/access.ts';
import { parkingDriver } from '../gpu/nvidia.ts';
import { type ParkingTrials, type Subject, TRIAL_MB, type Verdict } from '../gpu/parking-proof.ts';
import type { KernelCuda } from '../kernel/cuda.ts';
import { roomLibrary } from '../kernel/room/library.ts';
import type { Logger } from '../raft/options.ts';
import { Attempt, type AttemptParts, failure, MAX_STEP_MS, throwIfAny } from './attempt.ts';
import { tryStandIn } from './stand-in.ts';
import {
  isFor,
  NEVER_ENDED,
  readVerdicts,
  type StoredVerdict,
  type TrialKind,
  type TrialSetting,
  writeVerdict,
} from './verdicts.ts';

export interface TrialParts extends AttemptParts {
  readonly models: readonly string[];
  /** The host's directory. */
  readonly folder: string;
  readonly log: Logger;
}

const PASSED: Verdict = { is: 'passed' };

/** Tests parking and the libcuda.so.1 stand-in in a throwaway kernel that starts like a user's. */
export class HostTrials implements ParkingTrials {
  readonly models: readonly string[];
  readonly #parts: TrialParts;
  readonly #writes = pLimit(1);
  #attempt: Attempt | undefined;

  constructor(parts: TrialParts) {
    this.#parts = parts;
    this.models = parts.models;
  }

  users(): GpuUser[] {
    const user = this.#attempt?.user;
    return user?.pid ? [user] : [];
  }

  async recall(subject: Subject, model: string): Promise<Verdict | undefined> {
    try {
      return await (subject === 'parking'
        ? this.#recallParking(model)
        : this.#recallStandIn(model));
    } catch (error) {
      return untried(error);
    }
  }

  async #recallStandIn(model: string): Promise<Verdict | undefined> {
    const library = await roomLibrary();
    if ('failure' in library) return { is: 'impossible', reason: library.failure };
    return this.#stored('stand-in', model);
  }

  async #recallParking(model: string): Promise<Verdict | undefined> {
    const { driver } = await this.#settingOf('parking', model);
    const reason = `it needs driver ${parkingDriver()}, and this is ${driver}`;
    if (Number.parseInt(driver, 10) < parkingDriver()) return { is: 'impossible', reason };
    const parking = await this.#stored('parking', model);
    if (parking?.is !== 'passed') return parking;
    const exportable = await this.#stored('exportable', model);
    return exportable && withExportable(exportable);
  }

  async #stored(kind: TrialKind, model: string): Promise<Verdict | undefined> {
    const setting = await this.#settingOf(kind, model);
    const stored = (await readVerdicts(this.#parts.folder, kind)).find(
      (each) => isFor(each, setting) && each.library === setting.library,
    );
    if (stored?.state === 'trying') return { is: 'impossible', reason: NEVER_ENDED };
    if (stored?.state === 'failed') return { is: 'failed', reason: String(stored.reason) };
    return stored?.state === 'passed' ? PASSED : undefined;
  }

  forget(model: string): Promise<void> {
    return this.#store('parking', model).catch((err) => this.#warn(err));
  }

  async run(
    subject: Subject,
    gpu: number,
    signal: AbortSignal,
    isStandInProven = false,
  ): Promise<Verdict> {
    const model = this.models[gpu]!;
    // The driver may not have answered when the agent started.
    const known = await this.#writes(() => this.recall(subject, model));
    if (known !== undefined && known.is !== 'failed') return known;
    const attempt = new Attempt(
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

  async #tryStandIn(attempt: Attempt, model: string): Promise<Verdict> {
    const error = await tryStandIn(attempt);
    const verdict = error === '' ? PASSED : failed(error);
    await this.#store('stand-in', model, outcomeOf(verdict)).catch((err) => this.#warn(err));
    return verdict;
  }

  async #tryParking(attempt: Attempt, model: string, signal: AbortSignal): Promise<Verdict> {
    const cuda = await attempt.start();
    throwIfAny(await attempt.cell(`variables['block'] = fill(${TRIAL_MB})`));
    const heldMb = await attempt.heldMb();
    throwIfAny((await attempt.step(cuda.measure(heldMb))).reason);
    const roundTrip = (check: string) => parkAndRestore(attempt, cuda, heldMb, check);
    const parking = await this.#risk('parking', model, signal, () =>
      roundTrip("verify(variables['block']); require_threads()"),
    );
    if (parking.is !== 'passed') return parking;

    // Do not repeat the trial of exportable memory if it has hung this host before.
    const earlier = await this.#stored('exportable', model);
    if (earlier?.is === 'impossible') return withExportable(earlier);
    const exportable = await this.#risk('exportable', model, signal, async () => {
      throwIfAny(await attempt.cell(`variables['block'] = fill_exportable(${TRIAL_MB})`));
      return roundTrip("verify(variables['block'])");
    });
    return exportable.is === 'untried' ? exportable : withExportable(exportable);
  }

  /**
   * Runs a part of a trial that may hang the host. Stores the state `trying` first, so that the
   * agent recognises the hang after a restart.
   */
  async #risk(
    kind: TrialKind,
    model: string,
    signal: AbortSignal,
    part: () => Promise<Verdict>,
  ): Promise<Verdict> {
    await this.#store(kind, model, { state: 'trying' });
    const begun = signal.aborted ? Promise.reject(signal.reason) : part();
    const verdict = await begun.catch((error: NbosError): Verdict => {
      if (signal.aborted) return untried(error);
      if (error.code === 'kernel-timeout') return { is: 'impossible', reason: NEVER_ENDED };
      return failed(error.message);
    });
    if (verdict.is !== 'impossible')
      await this.#store(kind, model, outcomeOf(verdict)).catch((err) => this.#warn(err));
    return verdict;
  }

  async #settingOf(kind: TrialKind, model: string): Promise<TrialSetting> {
    const { access } = this.#parts;
    const driver = (await access.driverVersion?.()) ?? '';
    const kernels = access.isContained ? 'containers' : 'processes';
    const built = kind === 'stand-in' ? await roomLibrary() : undefined;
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
  attempt: Attempt,
  cuda: KernelCuda,
  heldMb: number,
  check: string,
): Promise<Verdict> {
  // Give park and restore a longer timeout than `step`, so that a hang is reported as a timeout and
  // not as an ordinary failure.
  const parked = await attempt.step(cuda.park(2 * MAX_STEP_MS));
  if (parked.state !== 'done' || parked.isEmpty)
    throw failure(parked.reason || 'the process was not found');
  if (!(await attempt.step(attempt.isFreed())))
    throw failure('the parked memory stayed on the GPU');
  const restored = await attempt.step(cuda.restore(attempt.shown, [], 2 * MAX_STEP_MS));
  if (restored.state !== 'done') {
    const isFull = ((await attempt.freeMb()) ?? Infinity) < heldMb + TRIAL_MB;
    if (isFull) return untried(failure('another process filled the GPU'));
    throw failure(restored.reason);
  }
  throwIfAny(await attempt.cell(check));
  return PASSED;
}

function withExportable(exportable: Verdict): Verdict {
  return exportable.is === 'passed' ? PASSED : { is: 'passed', whyNoExportable: exportable.reason };
}

function outcomeOf(verdict: Verdict): Pick<StoredVerdict, 'state' | 'reason'> | undefined {
  if (verdict.is === 'failed') return { state: 'failed', reason: verdict.reason };
  return verdict.is === 'passed' ? { state: 'passed' } : undefined;
}

function failed(error: string): Verdict {
  return { is: 'failed', reason: `its trial failed: ${error}` };
}

function untried(error: unknown): Verdict {
  return { is: 'untried', reason: `its trial will be repeated (${(error as Error).message})` };
}
