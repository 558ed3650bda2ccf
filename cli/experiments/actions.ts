import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import {
  AUTO_POLICY_DESCRIPTION,
  autoPolicyChoiceText,
  chooseAutoPolicy,
} from '../../core/auto-policy.ts';
import { NbosError } from '../../core/errors.ts';
import { POLICIES } from '../../core/policies/index.ts';
import { findStudy } from '../../experiments/builtin/index.ts';
import { parseWidthInPoints, writePdfs } from '../../experiments/figures/drawing/pdf.ts';
import type { PolicyDisplayNames } from '../../experiments/figures/index.ts';
import { countMatrixRuns } from '../../experiments/matrix/matrix.ts';
import { distinctRunsOf, planMatrices } from '../../experiments/matrix/plan.ts';
import { loadTraceFile } from '../../experiments/matrix/trace-source.ts';
import { withoutRevenueMeasures } from '../../experiments/report/comparison-tables.ts';
import { writeReport } from '../../experiments/report/report.ts';
import type { Study } from '../../experiments/report/study.ts';
import {
  type ComparedPolicies,
  type CompareOptions,
  compare,
} from '../../experiments/run/compare.ts';
import { defaultWorkerCount } from '../../experiments/run/heap-limits.ts';
import { type ExperimentOutcome, runExperiment } from '../../experiments/run/runner.ts';
import { shardOf } from '../../experiments/run/shard.ts';
import { summaryAsJson } from '../../sim/record/summary.ts';
import type { ScenarioName } from '../../sim/scenarios.ts';
import type { LoadedTrace } from '../../traces/formats/load.ts';
import { interruptController } from '../../util/async/ctrl-c-controller.ts';
import { formatShortNumber, textTable } from '../../util/text/text-table.ts';
import {
  getNumber,
  getString,
  getStrings,
  isFlagSet,
  type ParsedArguments,
  parseCommaList,
  printNote,
  printResult,
  quotedCommandLine,
  requireString,
} from '../arguments.ts';
import { configLayersFromFlags, requestedReports } from '../simulation-flags.ts';
import {
  briefComparisonText,
  comparisonText,
  cullingBaselineHint,
  demoText,
} from '../text/compare.ts';
import { startProgressBar } from '../text/progress.ts';
import { printImportNotes, withReadProgressBar } from '../trace/actions.ts';
import { printModelSizeNote, warnOfModelSize } from '../trace/model-size.ts';
import { clusterOptionsForTrace, recordedServersNote } from '../trace/recorded-cluster.ts';
import { loadTraceFromSpec, traceSpecFromFlags } from '../trace/trace-spec.ts';
import { runDemo } from './demo.ts';

/** `nbos compare`: runs one trace under several policies, and prints them side by side. */
export async function runCompareCommand(given: ParsedArguments): Promise<void> {
  const policies = parseCommaList('policies', requireString(given, 'policies'));
  const layers = await configLayersFromFlags(given);
  const source = traceSpecFromFlags(given, requireString(given, 'trace'));
  const loaded = await loadTraceFromSpec(given, source);
  const { notes, site, trace } = loaded;
  // Print only the trace importer's general notes here. Notes with a `share` (the fraction of the
  // trace's work that they affect) are printed later, above the result table.
  printImportNotes(
    given,
    notes.filter(({ share }) => share === undefined),
  );
  const config = clusterOptionsForTrace(loaded, layers);
  if (site !== undefined) printNote(given, `note: ${recordedServersNote(site)}`);
  printModelSizeNote(given, layers, { trace, site });
  warnOfModelSize(given, layers, site);
  if (policies.includes(AUTO_POLICY_DESCRIPTION.name))
    printNote(given, `note: ${autoPolicyChoiceText(chooseAutoPolicy(config).name)}`);
  const out = getString(given, 'out');
  const seeds = getNumber(given, 'seeds')!;
  const compared = await withBar(given, {
    trace: source,
    policies,
    config,
    seeds,
    resample: isFlagSet(given, 'resample'),
    out,
    reports: requestedReports(given),
    replace: isFlagSet(given, 'replace'),
    names: namesOf(given),
    jobs: getNumber(given, 'jobs') ?? comparisonJobs(source.path, policies.length * seeds),
    command: quotedCommandLine(),
  });
  const where = out === undefined ? '' : `\nreport: ${join(out, 'report.html')}`;
  const isOwned = config.fixed === true || site !== undefined;
  const text = isFlagSet(given, 'brief')
    ? briefComparisonText(compared)
    : comparisonText(
        isOwned ? withoutRevenueMeasures(compared) : compared,
        compared.differingOptions,
      );
  printResult(given, text + cullingBaselineHint(policies) + where, plainComparison(compared));
}

/** The default number of workers. It is 0 if one would do, or if only we can read the trace. */
function comparisonJobs(tracePath: string, runs: number): number {
  const jobs = Math.min(runs, defaultWorkerCount());
  const found = statSync(tracePath);
  const isShared = (found.isFile() || found.isDirectory()) && !/^\/(dev|proc)\//.test(tracePath);
  return jobs > 1 && isShared ? jobs : 0;
}

function namesOf(given: ParsedArguments): PolicyDisplayNames {
  const pairs = getStrings(given, 'name').map((text) => {
    // Split POLICY=NAME at the last "=", because POLICY may include options written as key=value.
    const [, policy, name] = /^(.+)=(.+)$/.exec(text) ?? [];
    if (name !== undefined) return [policy, name];
    throw new NbosError('usage', `--name: expected POLICY=NAME, found "${text}"`);
  });
  return Object.fromEntries(pairs);
}

/** Runs the comparison with a progress bar, and prints warnings above the bar. */
async function withBar(given: ParsedArguments, options: CompareOptions): Promise<ComparedPolicies> {
  const bar = startProgressBar('comparing', { unit: 'runs', quiet: isFlagSet(given, 'quiet') });
  try {
    return await compare({
      ...options,
      signal: interruptController.signal,
      onProgress: bar.update,
      onWarning: (warning) => {
        bar.end();
        printNote(given, `warning: ${warning}`);
      },
    });
  } finally {
    bar.end();
  }
}

function plainComparison({ policies, runs, ...compared }: ComparedPolicies): unknown {
  const { baseline, seeds, varies, warnings, differingOptions: options } = compared;
  return {
    baseline,
    seeds,
    varies,
    policies: policies.map(({ measures, ...policy }) => ({
      ...policy,
      measures: measures.map((measured) => {
        const { name, label, unit } = measured.measure;
        const { value, difference } = measured;
        return { name, label, unit, value, difference };
      }),
    })),
    runs: runs.map((run) => ({ ...run, summary: summaryAsJson(run.summary) })),
    warnings,
    differingOptions: options?.rows ?? [],
  };
}

function studyFor(given: ParsedArguments): Study {
  return findStudy(requireString(given, 'file'), {
    trace: getString(given, 'trace'),
    scenario: getString(given, 'scenario') as ScenarioName | undefined,
    seeds: getNumber(given, 'seeds'),
  });
}

/** Loads an experiment's trace files, and prints the importer's notes once for each file. */
async function noteTraces(given: ParsedArguments, { matrices }: Study): Promise<void> {
  const said = new Set<LoadedTrace>();
  for (const { spec } of matrices.flatMap(({ traces }) => traces)) {
    if (!('path' in spec)) continue;
    const loaded = await withReadProgressBar(given, (bar) => loadTraceFile(spec, bar));
    if (!said.has(loaded)) printImportNotes(given, loaded.notes);
    said.add(loaded);
  }
}

/** `nbos experiment validate`: checks an experiment and counts its runs, without running them. */
export async function validateExperiment(given: ParsedArguments): Promise<void> {
  const study = studyFor(given);
  await noteTraces(given, study);
  const runs = distinctRunsOf(await planMatrices(study.matrices)).length;
  const points = countMatrixRuns(study.matrices);
  printResult(given, `${study.name}: valid, ${points} points, ${runs} distinct runs`, {
    name: study.name,
    points,
    runs,
  });
}

/** `nbos experiment show`: lists an experiment's runs, and whether each already has a result. */
export async function showExperiment(given: ParsedArguments): Promise<void> {
  const study = studyFor(given);
  const out = getString(given, 'out') ?? join('results', study.name);
  const runs = distinctRunsOf(await planMatrices(study.matrices));
  const rows = runs.map(({ key, title }) => {
    const isDone = existsSync(join(out, 'runs', key, 'result.json'));
    return { key, title, isDone };
  });
  const text = textTable(
    ['key', 'state', 'run'],
    rows.map(({ key, title, isDone }) => [key, isDone ? 'done' : 'lacking', title]),
  );
  const done = rows.filter(({ isDone }) => isDone).length;
  printResult(given, `${text}${rows.length} runs, ${done} of them done in ${out}`, {
    name: study.name,
    out,
    runs: rows,
  });
}

/** `nbos experiment run`: simulates the runs that have no result yet, then writes the reports. */
export async function runExperimentCommand(given: ParsedArguments): Promise<void> {
  const study = studyFor(given);
  const out = getString(given, 'out') ?? join('results', study.name);
  const shard = shardOf(getString(given, 'shard'), process.env);
  await noteTraces(given, study);
  const bar = startProgressBar(study.name, { unit: 'runs', quiet: isFlagSet(given, 'quiet') });
  let outcome: ExperimentOutcome;
  try {
    outcome = await runExperiment(study, {
      out,
      jobs: getNumber(given, 'jobs') ?? defaultWorkerCount(),
      resume: isFlagSet(given, 'resume'),
      shard,
      names: namesOf(given),
      only: getString(given, 'only'),
      timeoutMs: getNumber(given, 'timeout'),
      signal: interruptController.signal,
      onProgress: bar.update,
    });
  } finally {
    bar.end();
  }
  const { rows: _, ...told } = outcome;
  const { runs, performed, reused, missing, files, remarks } = told;
  const state =
    missing === 0
      ? `results in ${out}: ${files.length} files`
      : `${missing} runs are still missing; the reports follow with the last of them`;
  const part = shard === undefined ? '' : ` (part ${shard.index} of ${shard.count})`;
  printResult(
    given,
    [
      `${study.name}${part}: ${runs} runs, ${performed} performed, ${reused} found`,
      ...remarks,
      state,
    ].join('\n'),
    { name: study.name, out, ...told },
  );
}

/** `nbos report`: writes figures and report.html for a folder of results. */
export async function runReportCommand(given: ParsedArguments): Promise<void> {
  const folder = requireString(given, 'folder');
  const pdf = {
    widthPt: parseWidthInPoints(requireString(given, 'width')),
    font: getString(given, 'font'),
  };
  const files = await writeReport(folder);
  if (isFlagSet(given, 'pdf')) files.push(...(await writePdfs(folder, pdf)));
  printResult(given, files.join('\n'), { files });
}

/** `nbos demo`: compares six policies on a synthetic workload, and prints the results. */
export async function runDemoCommand(given: ParsedArguments): Promise<void> {
  const started = performance.now();
  const out = given['out'] === undefined ? join('results', 'demo') : requireString(given, 'out');
  const { trace, compared, report, hosts } = await runDemo({
    seed: getNumber(given, 'seed')!,
    out,
    compare: (options) => withBar(given, options),
  });
  const { sessions, cells, endMs } = trace;
  const seconds = ((performance.now() - started) / 1000).toFixed(1);
  const text = (isFlagSet(given, 'all') ? comparisonText : demoText)(compared);
  const names = [AUTO_POLICY_DESCRIPTION.name, ...Object.keys(POLICIES)].join(', ');
  printResult(
    given,
    `${formatShortNumber(sessions.count)} sessions, ${formatShortNumber(cells.count)} cells in ` +
      `${formatShortNumber(endMs / 3_600_000)} h, on at most ${hosts} hosts of 8 GPUs (scenario paper)\n\n` +
      `${text}\n${seconds} s; all measures, CSV files and figures: ${report}\n` +
      `built-in policies: ${names}; your own trace: npx nbos simulate --trace PATH`,
    { out, ...(plainComparison(compared) as object) },
  );
}
