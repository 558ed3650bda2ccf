import { createHash } from 'node:crypto';
import type { Config, PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import type { Policy } from '../../core/policies/policy.ts';
import type { ReportName } from '../../core/record/columns.ts';
import {
  adoptPolicy,
  configFor,
  type ResolvedPolicy,
  resolvePolicy,
} from '../../sim/policy-file.ts';
import { codeVersion } from './code-version.ts';
import { type Matrix, type MatrixPoint, pointCount, pointsOf } from './matrix.ts';
import { canonicalJson, type TraceSpec, traceIdentity } from './trace-source.ts';

/** Everything that one run needs. Plain data, unless the trace or policy is an in-memory object. */
export interface PlannedRun {
  /** identifies the result, so equal keys mean equal results; starts with the policy and seed */
  readonly key: string;
  /** the run's name in progress and error messages */
  readonly title: string;
  readonly trace: TraceSpec;
  /** name, absolute path, or the policy itself */
  readonly policy: string | Policy;
  readonly policyName: string;
  readonly policyHash: string;
  readonly config: Config;
  readonly seed: number;
  readonly resample: boolean;
  readonly reports: readonly ReportName[];
  /** check the invariants after every step */
  readonly check: boolean;
}

/** A point of a matrix and the run that gives its result. */
export interface PlannedPoint extends MatrixPoint {
  readonly run: PlannedRun;
}

/** Bump when the stored form of a result changes. */
const FORMAT = 4;
const HASH_LENGTH = 16;

/**
 * Loads and checks the policies, completes every configuration and keys every run. Throws what
 * `resolvePolicy` and `configFor` throw, with the entry named.
 */
export async function planMatrices(matrices: readonly Matrix[]): Promise<PlannedPoint[]> {
  pointCount(matrices);
  const policies = new Map<string | Policy, ResolvedPolicy>();
  const planned: PlannedPoint[] = [];
  for (const matrix of matrices) {
    for (const point of pointsOf(matrix)) {
      const named = point.policy.policy;
      let policy = policies.get(named);
      if (policy === undefined) policies.set(named, (policy = await resolved(named)));
      planned.push({ ...point, run: await planRun(point, policy, matrix.check ?? false) });
    }
  }
  return planned;
}

let atHand = 0;

/**
 * An in-memory policy gets a unique hash: nothing shows whether it changed since an earlier run.
 */
async function resolved(policy: string | Policy): Promise<ResolvedPolicy> {
  if (typeof policy === 'string') return resolvePolicy(policy);
  const guarded = adoptPolicy(policy);
  return { policy: guarded, hash: `at hand ${process.pid} ${atHand++}`, file: '' };
}

async function planRun(
  point: MatrixPoint,
  resolved: ResolvedPolicy,
  check: boolean,
): Promise<PlannedRun> {
  const { trace, seed, resample, reports } = point;
  const title = titleOf(point);
  const layers: PartialConfig[] = [point.cluster.config, point.policy.config, point.options.config];
  let config: Config;
  try {
    config = configFor(resolved.policy, ...layers, { seed });
  } catch (error) {
    if (!(error instanceof NbosError)) throw error;
    throw new NbosError(error.code, `${title}: ${error.message}`, error.hint);
  }
  const identity = canonicalJson({
    format: FORMAT,
    node: process.versions.node.split('.')[0],
    code: codeVersion(),
    trace: await traceIdentity(trace.spec),
    policy: resolved.policy.name,
    policyHash: resolved.hash,
    config,
    seed,
    resample,
    reports,
    // A stored result that was not checked must not stand in for a checked one.
    check,
  });
  const hash = createHash('sha256').update(identity).digest('hex').slice(0, HASH_LENGTH);
  const policyName = resolved.policy.name;
  return {
    key: `${policyName}-${seed}-${hash}`,
    title,
    trace: trace.spec,
    policy: policyToRun(point.policy.policy, resolved),
    policyName,
    policyHash: resolved.hash,
    config,
    seed,
    resample,
    reports,
    check,
  };
}

/** What a worker process can load, or the policy itself. */
function policyToRun(named: string | Policy, { file, policy }: ResolvedPolicy): string | Policy {
  if (typeof named !== 'string') return policy;
  return file === '' ? named : file;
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
 * The distinct runs, those of one trace and seed together, so that a worker keeps what it loaded.
 * The order is the same in every process.
 */
export function runsOf(points: readonly PlannedPoint[]): PlannedRun[] {
  const groups = new Map<string, Map<string, PlannedRun>>();
  for (const { run } of points) {
    const group = canonicalJson([run.trace, run.seed]);
    let runs = groups.get(group);
    if (runs === undefined) groups.set(group, (runs = new Map()));
    runs.set(run.key, run);
  }
  return [...groups.values()].flatMap((runs) => [...runs.values()]);
}
