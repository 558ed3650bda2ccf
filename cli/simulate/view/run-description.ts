import { existsSync, readFileSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { parse } from 'csv-parse/sync';
import type { ViewedRunInfo } from '../../../core/record/recorded-run-history.ts';
import { isSameWork } from '../../../sim/record/completed-work.ts';
import { measureNamed } from '../../../sim/record/measures.ts';
import type { RunSummary } from '../../../sim/record/summary.ts';
import { readRun } from '../../../traces/runs/run-folder.ts';

const SETTING = ['part', 'trace_label', 'cluster', 'options', 'seed'];

/**
 * Returns the title to show for a run. For a run of a comparison or experiment, also returns the
 * GPU-hours that its policy saved against the baseline policy.
 */
export function describeViewedRun(folder: string): ViewedRunInfo {
  const rows = resultsAbove(folder);
  const own = rows.find((row) => String(row['run']) === basename(resolve(folder)));
  if (own === undefined) {
    const trace = readRun(folder)['trace'] as { name?: string } | undefined;
    return { name: trace?.name ?? basename(resolve(folder)) };
  }
  const name = `${own['trace_label']}, seed ${own['seed']},`;
  const baseline = rows.find((row) => SETTING.every((column) => row[column] === own[column]))!;
  if (baseline === own || !isSameWork(own, baseline)) return { name };
  const gpuHours = measureNamed('saved_gpu_hours').of(own, baseline);
  return { name, saved: { gpuHours, against: String(baseline['policy_label']) } };
}

function resultsAbove(folder: string): RunSummary[] {
  const path = join(folder, '..', '..', 'results.csv');
  if (!existsSync(path)) return [];
  try {
    return parse<RunSummary>(readFileSync(path), { columns: true, cast: true });
  } catch {
    // Ignore an unreadable results.csv: it may be unrelated, and the run can be shown without it.
    return [];
  }
}
