import type { PartialConfig } from '../core/config/options.ts';
import { NbosError } from '../core/errors.ts';
import { NO_JOB_METADATA } from '../core/job-metadata.ts';
import type { ExecutionView, Policy } from '../core/policies/policy.ts';
import { resourceVector } from '../core/state/resources.ts';
import { policyOptionsOf } from '../core/state/state.ts';
import type { Trace } from '../traces/native/trace.ts';
import { TraceBuilder } from '../traces/native/trace-builder.ts';
import { buildRunConfig } from './policy-file.ts';
import { modelSizeOptions } from './scenarios.ts';
import { type RunResult, simulateToFolder } from './simulate.ts';

/**
 * The result of one conformance check of a policy. `fault` describes the failure, or is '' on
 * success.
 */
export interface ConformanceResult {
  readonly check: string;
  readonly fault: string;
}

interface Check {
  readonly name: string;
  /** Runs the check. Returns '' if the policy passes, or else a description of the failure. */
  readonly run: (policy: Policy, signal: AbortSignal | undefined) => Promise<string> | string;
}

/**
 * The conformance suite for built-in and user policies. Small workloads must finish and be
 * reproducible, also under contention and faults. The scheduler's invariants are checked after
 * every step.
 */
export async function runPolicySuite(
  policy: Policy,
  signal?: AbortSignal,
): Promise<ConformanceResult[]> {
  const outcomes: ConformanceResult[] = [];
  for (const { name } of CHECKS) outcomes.push(await runPolicyCheck(policy, name, signal));
  return outcomes;
}

/** Runs one conformance check on the policy. `check` is one of the names from `policyCheckNames`. */
export async function runPolicyCheck(
  policy: Policy,
  check: string,
  signal?: AbortSignal,
): Promise<ConformanceResult> {
  try {
    const { run } = CHECKS.find(({ name }) => name === check)!;
    return { check, fault: await run(policy, signal) };
  } catch (error) {
    if (signal?.aborted) throw error;
    const fault =
      error instanceof NbosError
        ? `${error.code}: ${[error.message, error.hint].filter(Boolean).join('. ')}`
        : String(error);
    return { check, fault };
  }
}

/** Names of the conformance checks for policies, in the order in which the checks run. */
export function policyCheckNames(): string[] {
  return CHECKS.map(({ name }) => name);
}

const MINUTE_MS = 60_000;
/**
 * Limit on the simulated time of a check, whose workload spans about two hours. Without a limit, a
 * policy that never starts a cell would make the check hang.
 */
const MAX_DAYS = 3;
const GPU = resourceVector(4_000, 16_000, 1_000, 16_000);

function gpus(count: number) {
  const { cpuMillis, memoryMb, gpuMillis, vramMb } = GPU;
  const share = Math.max(1, count);
  return resourceVector(cpuMillis * share, memoryMb * share, gpuMillis * count, vramMb * count);
}

/**
 * Builds a trace of `sessions` notebooks with `cells` cells each. GPU counts cycle through `sizes`.
 */
function workload(sessions: number, cells: number, sizes: readonly number[]): Trace {
  const builder = new TraceBuilder();
  for (let s = 0; s < sessions; s++) {
    const id = `s${s}`;
    const startMs = s * 20_000;
    const session = builder.addSession({ id, startMs, endMs: startMs + 90 * MINUTE_MS });
    for (let c = 0; c < cells; c++)
      builder.addCell({
        session,
        submitMs: startMs + 2 * MINUTE_MS + c * 5 * MINUTE_MS,
        durationMs: (1 + ((s + c) % 4)) * MINUTE_MS,
        shape: gpus(sizes[(s + c) % sizes.length]!),
      });
  }
  return builder.build({ name: 'suite', source: 'policy suite', licence: 'MIT' });
}

interface CheckedRun extends RunResult {
  /** the number of cells in the workload, including any that were never submitted */
  readonly traceCells: number;
}

async function play(
  policy: Policy,
  trace: Trace,
  signal: AbortSignal | undefined,
  layer: PartialConfig,
): Promise<CheckedRun> {
  const untilMs = MAX_DAYS * 1_440 * MINUTE_MS;
  const config = buildRunConfig(policy, { hosts: 6, minHosts: 1, bufferHosts: 1, untilMs }, layer);
  const result = await simulateToFolder({ trace, policy, config, check: true, signal });
  return { ...result, traceCells: trace.cells.count };
}

/**
 * Checks that every cell completed or ended in a status listed in `may`. Returns '' or the fault.
 */
function allAnswered({ summary, traceCells }: CheckedRun, may: readonly string[] = []): string {
  const unfinished = Number(summary['unfinished']) + traceCells - Number(summary['cells']);
  if (unfinished > 0)
    return `${unfinished} of ${traceCells} cells are unfinished after ${MAX_DAYS} simulated days: does the policy make them wait for ever?`;
  for (const state of ['aborted', 'rejected'])
    if (Number(summary[state]) > 0 && !may.includes(state))
      return `${summary[state]} of ${summary['cells']} cells ended ${state}`;
  return '';
}

const CHECKS: readonly Check[] = [
  {
    name: 'its configuration is complete and legal',
    run: (policy) => {
      buildRunConfig(policy);
      return '';
    },
  },
  {
    name: 'a quiet workload is completed, cell by cell',
    run: async (policy, signal) => allAnswered(await play(policy, workload(3, 4, [1]), signal, {})),
  },
  {
    name: 'contention: more work than GPUs drains',
    run: async (policy, signal) => {
      const hosts = Math.max(3, policy.defaults.replicas ?? 1);
      return allAnswered(await play(policy, workload(30, 4, [8, 8, 4, 1]), signal, { hosts }));
    },
  },
  {
    name: 'cells at their trace times (open loop) drain',
    run: async (policy, signal) =>
      allAnswered(await play(policy, workload(8, 5, [4, 8]), signal, { loop: 'open' })),
  },
  {
    name: 'shares of a GPU, and cells without any',
    run: async (policy, signal) =>
      allAnswered(await play(policy, workload(6, 4, [0.25, 0, 0.5, 1]), signal, {})),
  },
  { name: 'no cell starves, whatever its GPU load and memory', run: starvesNoCell },
  {
    name: 'a fixed cluster is enough',
    run: async (policy, signal) =>
      allAnswered(await play(policy, workload(6, 3, [2, 4]), signal, { fixed: true })),
  },
  {
    name: 'lost hosts and crashed containers leave no cell unanswered',
    run: async (policy, signal) => {
      const faults = { hostLossPerDay: 40, containerCrashPerDay: 40, slowStartShare: 0.2 };
      const result = await play(policy, workload(8, 4, [1, 4]), signal, faults);
      return allAnswered(result, ['aborted', 'rejected']);
    },
  },
  {
    name: 'twice the same run gives twice the same summary',
    run: async (policy, signal) => {
      const trace = workload(10, 4, [8, 4, 1]);
      const [one, two] = [
        await play(policy, trace, signal, {}),
        await play(policy, trace, signal, {}),
      ];
      const first = JSON.stringify(one.summary);
      return first === JSON.stringify(two.summary) ? '' : 'the two summaries differ';
    },
  },
  {
    name: 'a cut run counts every cell',
    run: async (policy, signal) => {
      const result = await play(policy, workload(8, 4, [8]), signal, { untilMs: 15 * MINUTE_MS });
      const { cells, completed, aborted, rejected, unfinished } = result.summary;
      const sum = Number(completed) + Number(aborted) + Number(rejected) + Number(unfinished);
      return sum === Number(cells) ? '' : `${sum} of ${cells} cells are accounted for`;
    },
  },
  { name: 'order compares consistently', run: consistentOrder },
  { name: 'rate is a positive number', run: positiveRate },
];

/**
 * Runs very light and very heavy notebooks on too few GPUs. A policy with a threshold on load or
 * memory may refuse such a cell even an idle GPU. Returns '' or a description of the failure.
 */
async function starvesNoCell(policy: Policy, signal: AbortSignal | undefined): Promise<string> {
  const hosts = Math.max(3, policy.defaults.replicas ?? 1);
  const site = { hosts, fixed: true, gpusPerHost: 1, gpuSizeMb: 24_000 };
  const trace = workload(hosts + 2, 5, [1]);
  for (const [percent, gb] of [
    [5, 1],
    [100, 1],
    [5, 23],
  ] as const) {
    const layer = { ...site, ...modelSizeOptions(gb), cellGpuLoad: percent / 100 };
    const fault = allAnswered(await play(policy, trace, signal, layer));
    if (fault !== '')
      return `at ${percent} % load, with ${gb} GB models on GPUs of 24 GB, ${fault}`;
  }
  return '';
}

/**
 * Checks that the policy's `order` is a valid comparator: it returns a finite number, whose sign
 * flips when the arguments are swapped. Returns '' or a description of the failure.
 */
function consistentOrder(policy: Policy): string {
  const { order } = policy;
  if (order === undefined) return '';
  const views = [0, 1, 2, 3, 4, 5].map(
    (id): ExecutionView => ({
      id,
      session: id % 3,
      cell: id,
      submittedAtMs: id * 1_000,
      expectedMs: id === 5 ? -1 : (id % 4) * MINUTE_MS,
      gpuMillis: 1_000 * (1 + (id % 3)),
      servedMs: (id % 2) * 30_000,
      cpuMillis: GPU.cpuMillis,
      memoryMb: GPU.memoryMb,
      vramMb: GPU.vramMb,
      gpuType: '',
      host: -1,
      model: '',
      user: `user-${id % 2}`,
      priority: id % 3,
      deadlineMs: id % 2 === 0 ? -1 : (10 - id) * MINUTE_MS,
    }),
  );
  const state = policy.state?.(policyOptionsOf(policy, {})) ?? {};
  for (const a of views)
    for (const b of views) {
      const forth = order(a, b, state);
      const back = order(b, a, state);
      if (!Number.isFinite(forth)) return `order gave ${forth}`;
      if (Math.sign(forth) !== -Math.sign(back))
        return `order(a, b) is ${forth}, order(b, a) is ${back}`;
    }
  return '';
}

function positiveRate(policy: Policy): string {
  const { rate } = policy;
  if (rate === undefined) return '';
  const state = policy.state?.(policyOptionsOf(policy, {})) ?? {};
  for (const coRunners of [0, 1, 7])
    for (const gpuMillis of [0, 500, 1_000, 8_000, 32_000]) {
      const place = { hosts: Math.max(1, gpuMillis / 8_000), hostType: 'default', coRunners };
      const value = rate({ ...NO_JOB_METADATA, ...place, session: 0, cell: 0, gpuMillis }, state);
      if (!(Number.isFinite(value) && value > 0)) return `rate gave ${value}`;
    }
  return '';
}
