import { join, resolve } from 'node:path';
import type { ComparedPolicies, CompareOptions } from '../../experiments/run/compare.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { writeNativeTrace } from '../../traces/native/writer.ts';
import { synthesizeDemo } from '../../traces/synthesize/index.ts';
import { makeFolder } from '../../util/files/output.ts';
import { DEMO_CAVEAT } from '../text/compare.ts';

export interface DemoOptions {
  readonly seed: number;
  /** output folder; the results of an earlier demo in this folder are replaced */
  readonly out: string;
  readonly compare: (options: CompareOptions) => Promise<ComparedPolicies>;
}

/** The result of `nbos demo`: the synthetic trace, and the comparison of the policies on it. */
export interface DemoResult {
  readonly trace: Trace;
  readonly compared: ComparedPolicies;
  /** path of report.html */
  readonly report: string;
  readonly hosts: number;
}

const HOSTS = 30;
const GPUS_PER_HOST = 8;
const POLICY_NAMES = ['reservation', 'notebookos', 'batch-fcfs', 'lcp', 'culling', 'culling-saved'];

/** Synthesises the workload of a working day, compares six policies on it and draws the report. */
export async function runDemo({ seed, out, compare }: DemoOptions): Promise<DemoResult> {
  const trace = synthesizeDemo({ seed, capacityGpus: HOSTS * GPUS_PER_HOST });
  makeFolder(out);
  const traceFolder = join(out, 'working-day');
  writeNativeTrace(trace, traceFolder, { seed, replace: true });
  const compared = await compare({
    trace: { path: resolve(traceFolder), format: 'native' },
    policies: POLICY_NAMES,
    config: { hosts: HOSTS, gpusPerHost: GPUS_PER_HOST, seed },
    out,
    replace: true,
    command: `nbos demo --seed ${seed}`,
    caveat: DEMO_CAVEAT,
  });
  return { trace, compared, report: join(out, 'report.html'), hosts: HOSTS };
}
