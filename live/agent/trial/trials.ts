import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import pLimit from 'p-limit';
import { NbosError } from '../../../core/errors.ts';
import { within } from '../../async/within.ts';
import type { KernelMeta } from '../../log/entries.ts';
import type { GpuAccess, GpuUser } from '../gpu/access.ts';
import { shownDevices } from '../gpu/numbering.ts';
import { parkingDriver } from '../gpu/nvidia.ts';
import { type ParkingTrials, TRIAL_MB, type Verdict } from '../gpu/parking-proof.ts';
import { roomLibrary } from '../kernel/room/library.ts';
import type { KernelEvents, KernelRuntime } from '../kernel/runtime.ts';
import type { Logger } from '../raft/options.ts';
import { runTrialCell, throwawayMeta } from './throwaway-kernel.ts';
import {
  isFor,
  NEVER_ENDED,
  readVerdicts,
  type StoredVerdict,
  type TrialSetting,
  writeVerdict,
} from './verdicts.ts';

/** A driver that takes longer to fill, park or restore a few megabytes counts as hanging. */
const MAX_STEP_MS = 60_000;
const MAX_FREEING_MS = 5_000;
const POLL_MS = 50;

export interface TrialParts {
  readonly access: GpuAccess;
  readonly models: readonly string[];
  /** The host's directory. */
  readonly folder: string;
  readonly log: Logger;
  /** Creates a kernel's runtime, as for a user's kernel. */
  makeRuntime(meta: KernelMeta, events: KernelEvents): KernelRuntime;
  removeFiles(kernel: string): Promise<void>;
}

/** The progress of one trial. */
interface Attempt {
  readonly gpu: number;
  readonly user: () => GpuUser;
  readonly runtime: KernelRuntime;
  readonly signal: AbortSignal;
  hasAsked: boolean;
  /** The driver has been asked to park, so that an error counts against it. */
  isUnderWay: boolean;
}

/** Tries parking with a throwaway kernel, by the calls that park a user's kernel. */
export class HostTrials implements ParkingTrials {
  readonly models: readonly string[];
  missingLibrary: string | undefined;
  readonly #parts: TrialParts;
  readonly #writes = pLimit(1);

  constructor(parts: TrialParts) {
    this.#parts = parts;
    this.models = parts.models;
    void roomLibrary().then((library) => {
      if ('failure' in library) this.missingLibrary = library.failure;
    });
  }

  async recall(model: string): Promise<Verdict | undefined> {
    try {
      const setting = await this.#settingOf(model);
      const reason = `it needs driver ${parkingDriver()}, and this is ${setting.driver}`;
      if (Number.parseInt(setting.driver, 10) < parkingDriver())
        return { is: 'impossible', reason };
      const stored = (await readVerdicts(this.#parts.folder)).find((each) => isFor(each, setting));
      if (stored?.state === 'trying') return { is: 'impossible', reason: NEVER_ENDED };
      if (stored?.state === 'failed') return { is: 'failed', reason: String(stored.reason) };
      return stored?.state === 'passed' ? { is: 'passed' } : undefined;
    } catch (error) {
      return untried(error);
    }
  }

  forget(model: string): Promise<void> {
    return this.#store(model).catch((err) => this.#warn(err));
  }

  async run(gpu: number, signal: AbortSignal): Promise<Verdict> {
    const model = this.models[gpu]!;
    // The driver may not have answered when the agent started.
    const known = await this.#writes(() => this.recall(model));
    if (known !== undefined && known.is !== 'failed') return known;
    const meta = throwawayMeta();
    const runtime = this.#parts.makeRuntime(meta, {
      message: () => undefined,
      saved: () => undefined,
      died: () => undefined,
      allocationFailed: async () => {
        attempt.hasAsked = true;
        return true;
      },
    });
    const user = (): GpuUser => ({ id: meta.kernel, pid: runtime.pid });
    const attempt: Attempt = { gpu, user, runtime, signal, hasAsked: false, isUnderWay: false };
    const verdict = await this.#try(attempt).catch((error: NbosError): Verdict => {
      if (signal.aborted || !attempt.isUnderWay) return untried(error);
      if (error.code === 'kernel-timeout') return { is: 'impossible', reason: NEVER_ENDED };
      return { is: 'failed', reason: `its trial failed: ${error.message}` };
    });
    await this.#end(attempt).catch((err) => this.#warn(err));
    if (attempt.isUnderWay && verdict.is !== 'impossible')
      await this.#store(model, outcomeOf(verdict)).catch((err) => this.#warn(err));
    return verdict;
  }

  async #try(attempt: Attempt): Promise<Verdict> {
    const { access } = this.#parts;
    const { gpu, user, runtime, signal } = attempt;
    const aborted = once(signal, 'abort').then(() =>
      Promise.reject(failure('a user needed the GPU')),
    );
    aborted.catch(() => undefined);
    const step = <Result>(work: Promise<Result>): Promise<Result> =>
      within(Promise.race([work, aborted]), MAX_STEP_MS, () => hung());
    const shown = shownDevices(access, false, [gpu]);
    const cell = (code: string): Promise<string> =>
      step(runTrialCell(runtime, shown.devices, code));

    signal.throwIfAborted();
    // The start has its own limits, and may have to wait for the gateway or for an image.
    await Promise.race([runtime.start(), aborted]);
    const cuda = runtime.cards;
    if (cuda === undefined) throw failure('its kernel has no helper');
    await step(access.started(user()));
    await step(access.lease(user(), [gpu]));
    throwIfAny(await cell(`variables['block'] = fill(${TRIAL_MB})`));
    const heldMb = (await step(access.heldMb?.(user()) ?? Promise.resolve(0))) || TRIAL_MB;
    const size = await step(cuda.measure(heldMb));
    throwIfAny(size.reason);

    await this.#store(this.models[gpu]!, { state: 'trying' });
    attempt.isUnderWay = true;
    signal.throwIfAborted();
    // The calls' own limit is the longer one, so that a hang is told from a failure.
    const parked = await step(cuda.park(2 * MAX_STEP_MS));
    if (parked.state !== 'done' || parked.isEmpty)
      throw failure(parked.reason || 'the process was not found');
    if (!(await step(this.#isFreed(attempt)))) throw failure('the parked memory stayed on the GPU');
    const restored = await step(cuda.restore(shown, [], 2 * MAX_STEP_MS));
    if (restored.state !== 'done') {
      const freeMb = (await step(access.freeMb?.() ?? Promise.resolve([])))[gpu] ?? heldMb;
      if (freeMb < heldMb) return untried(failure('another process filled the GPU'));
      throw failure(restored.reason);
    }
    throwIfAny(await cell("verify(variables['block']); require_threads()"));

    if ('failure' in (await roomLibrary())) return { is: 'passed' };
    const error = await cell('ask_for_room()');
    if (attempt.hasAsked) return { is: 'passed' };
    return { is: 'passed', whyNoRoom: `a kernel did not reach the agent (${error || 'no error'})` };
  }

  async #isFreed({ gpu, user }: Pick<Attempt, 'gpu' | 'user'>): Promise<boolean> {
    const giveUpAt = performance.now() + MAX_FREEING_MS;
    while (((await this.#parts.access.leftMb?.(gpu, [user()])) ?? 0) >= TRIAL_MB) {
      if (performance.now() >= giveUpAt) return false;
      await sleep(POLL_MS);
    }
    return true;
  }

  async #end({ gpu, user, runtime }: Attempt): Promise<void> {
    const last = user();
    await runtime.stop(true);
    await this.#parts.removeFiles(last.id);
    if (last.pid !== 0) await this.#isFreed({ gpu, user: () => last });
  }

  async #settingOf(model: string): Promise<TrialSetting> {
    const { access } = this.#parts;
    const driver = (await access.driverVersion?.()) ?? '';
    return { driver, model, kernels: access.isContained ? 'containers' : 'processes' };
  }

  #store(model: string, outcome?: Pick<StoredVerdict, 'state' | 'reason'>): Promise<void> {
    return this.#writes(async () =>
      writeVerdict(this.#parts.folder, await this.#settingOf(model), outcome),
    );
  }

  #warn(err: unknown): void {
    this.#parts.log.warn({ err }, 'a trial of parking was not cleaned up or stored');
  }
}

/** A trial whose kernel could not ask for room is not stored, so that the next start repeats it. */
function outcomeOf(verdict: Verdict): Pick<StoredVerdict, 'state' | 'reason'> | undefined {
  if (verdict.is === 'failed') return { state: 'failed', reason: verdict.reason };
  return verdict.is === 'passed' && !verdict.whyNoRoom ? { state: 'passed' } : undefined;
}

function untried(error: unknown): Verdict {
  return { is: 'untried', reason: `its trial will be repeated (${(error as Error).message})` };
}

function throwIfAny(error: string): void {
  if (error !== '') throw failure(error);
}

function failure(reason: string): NbosError {
  return new NbosError('gpu-unusable', reason);
}

function hung(): NbosError {
  return new NbosError('kernel-timeout', `no answer in ${MAX_STEP_MS / 1000} s`);
}
