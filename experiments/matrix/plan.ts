import { createHash } from 'node:crypto';
import { AUTO_POLICY_DESCRIPTION } from '../../core/auto-policy.ts';
import type { Config, PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import type { Policy } from '../../core/policies/policy.ts';
import type { ReportName } from '../../core/record/columns.ts';
import {
  type ResolvedPolicy,
  resolvePolicy,
  validateAndGuardPolicy,
} from '../../sim/policy-file.ts';
import { buildRequestedRunConfig, mergeOptions } from '../../sim/run-config.ts';
import { countMatrixRuns, type Matrix, type MatrixPoint, matrixPoints } from './matrix.ts';
import { sourceCodeHash } from './source-code-hash.ts';
import { canonicalJson, type TraceSpec, traceIdentity } from './trace-source.ts';

/** Everything that one run needs. Plain data, unless the trace or policy is an in-memory object. */
export interface PlannedRun {
  /**
   * Cache key of the run's result: the policy's name, the seed, and a hash of all inputs. Runs with
   * equal keys have equal results.
   */
  readonly key: string;
  /** the run's name in progress and error messages */
  readonly title: string;
  readonly trace: TraceSpec;
  /**
   * The policy: a built-in policy's name, the absolute path of a policy file, or a policy object.
   */
  readonly policy: string | Policy;
  readonly policyName: string;
  /** the policy's name in tables and warnings, which for a file may differ from `policyName` */
  readonly policyLabel: string;
  readonly policyHash: string;
  readonly config: Config;
  /** the options from which `config` was made, without the policy's defaults */
  readonly options: PartialConfig;
  readonly seed: number;
  readonly resample: boolean;
  readonly reports: readonly ReportName[];
}

/** One combination of an experiment's parameters, with the simulation that produces its result. */
export interface PlannedPoint extends MatrixPoint {
  readonly run: PlannedRun;
}

/** Part of every run's cache key. Increase it when the format of stored results changes. */
const FORMAT = 4;
const HASH_LENGTH = 16;

/**
 * Loads and checks the policies, fills in each run's configuration, and computes the key under
 * which its result is stored. Throws what `resolvePolicy` and `buildRunConfig` throw.
 */
export async function planMatrices(matrices: readonly Matrix[]): Promise<PlannedPoint[]> {
  countMatrixRuns(matrices);
  const policies = new Map<string | Policy, ResolvedPolicy>();
  const planned: PlannedPoint[] = [];
  for (const matrix of matrices) {
    for (const point of matrixPoints(matrix)) {
      const named = point.policy.policy;
      let policy =
        named === AUTO_POLICY_DESCRIPTION.name
          ? await resolvePolicy(named, ...layersOf(point))
          : policies.get(named);
      if (policy === undefined) policies.set(named, (policy = await resolved(named)));
      planned.push({ ...point, run: await planRun(point, policy) });
    }
  }
  return planned;
}

function layersOf({ cluster, policy, options }: MatrixPoint): PartialConfig[] {
  return [cluster.config, policy.config, options.config];
}

let atHand = 0;

/**
 * Loads a policy with its hash. A policy object gets a unique hash, so that stored results are
 * never reused for it: there is no file to show whether its code has changed.
 */
async function resolved(policy: string | Policy): Promise<ResolvedPolicy> {
  if (typeof policy === 'string') return resolvePolicy(policy);
  const guarded = validateAndGuardPolicy(policy);
  return { policy: guarded, hash: `at hand ${process.pid} ${atHand++}` };
}

async function planRun(point: MatrixPoint, resolved: ResolvedPolicy): Promise<PlannedRun> {
  const { trace, seed, resample, reports } = point;
  const title = titleOf(point);
  const options = mergeOptions(...layersOf(point), { seed });
  let config: Config;
  try {
    config = buildRequestedRunConfig(resolved.policy, options);
  } catch (error) {
    if (!(error instanceof NbosError)) throw error;
    throw new NbosError(error.code, `${title}: ${error.message}`, error.hint);
  }
  const identity = canonicalJson({
    format: FORMAT,
    node: process.versions.node.split('.')[0],
    code: sourceCodeHash(),
    trace: await traceIdentity(trace.spec),
    policy: resolved.policy.name,
    policyHash: resolved.hash,
    config,
    seed,
    resample,
    reports,
  });
  const hash = createHash('sha256').update(identity).digest('hex').slice(0, HASH_LENGTH);
  const policyName = resolved.policy.name;
  return {
    key: `${policyName}-${seed}-${hash}`,
    title,
    trace: trace.spec,
    policy: policyToRun(point.policy.policy, resolved),
    policyName,
    policyLabel: point.policy.label,
    policyHash: resolved.hash,
    config,
    options,
    seed,
    resample,
    reports,
  };
}

/**
 * The policy's name or file path, which a worker process can load. A policy object stays an object.
 */
function policyToRun(named: string | Policy, { file, policy }: ResolvedPolicy): string | Policy {
  if (typeof named !== 'string') return policy;
  return file ?? policy.name;
}

/** The run's name in progress and error messages. */
function titleOf(point: MatrixPoint): string {
  const parts = [
    point.matrix,
    `trace ${point.trace.label}`,
    `policy ${point.policy.label}`,
    `cluster ${point.cluster.label}`,
    point.options.label,
    `seed ${point.seed}`,
  ];
  return parts.filter(Boolean).join(', ');
}

/**
 * The distinct runs, grouped by trace and seed, so that a worker can reuse the trace that it has
 * loaded. The order is the same in every process.
 */
export function distinctRunsOf(points: readonly PlannedPoint[]): PlannedRun[] {
  const groups = new Map<string, Map<string, PlannedRun>>();
  for (const { run } of points) {
    const group = canonicalJson([run.trace, run.seed]);
    let runs = groups.get(group);
    if (runs === undefined) groups.set(group, (runs = new Map()));
    runs.set(run.key, run);
  }
  return [...groups.values()].flatMap((runs) => [...runs.values()]);
}
