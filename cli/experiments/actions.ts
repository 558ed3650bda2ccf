import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { AUTO, autoPolicy, autoText } from '../../core/auto-policy.ts';
import { NbosError } from '../../core/errors.ts';
import { POLICIES } from '../../core/policies/index.ts';
import { findStudy } from '../../experiments/builtin/index.ts';
import { pointsOf, writePdfs } from '../../experiments/figures/drawing/pdf.ts';
import type { Names } from '../../experiments/figures/index.ts';
import { pointCount } from '../../experiments/matrix/matrix.ts';
import { planMatrices, runsOf } from '../../experiments/matrix/plan.ts';
import { loadFile } from '../../experiments/matrix/trace-source.ts';
import { withoutSales } from '../../experiments/report/overview.ts';
import { writeReport } from '../../experiments/report/report.ts';
import type { Study } from '../../experiments/report/study.ts';
import {
  type ComparedPolicies,
  type CompareOptions,
  compare,
} from '../../experiments/run/compare.ts';
import { defaultJobs } from '../../experiments/run/memory.ts';
import { type ExperimentOutcome, runExperiment } from '../../experiments/run/runner.ts';
import { shardOf } from '../../experiments/run/shard.ts';
import type { ScenarioName } from '../../sim/scenarios.ts';
import { shortNumber, textTable } from '../../traces/files/text-table.ts';
import type { LoadedTrace } from '../../traces/formats/load.ts';
import {
  type Arguments,
  commaList,
  commandLine,
  demandedText,
  interruption,
  isSet,
  numberOf,
  printNote,
  printResult,
  textOf,
  wordsOf,
} from '../arguments.ts';
import { configLayers, reportsAsked } from '../run-flags.ts';
import { briefText, comparisonText, cullingHint, demoText } from '../text/compare.ts';
import { startProgress } from '../text/progress.ts';
import { printImportNotes, withReadingBar } from '../trace/actions.ts';
import { noteModelSizes, warnOfModelSize } from '../trace/model-size.ts';
import { clusterOptions, siteNote } from '../trace/site.ts';
import { loadSource, sourceOf } from '../trace/source.ts';
import { runDemo } from './demo.ts';

/** `nbos compare`: runs one trace under several policies, and prints them side by side. */
export async function comparePolicies(given: Arguments): Promise<void> {
  const policies = commaList('policies', demandedText(given, 'policies'));
  const layers = await configLayers(given);
  const source = sourceOf(given, demandedText(given, 'trace'));
  const loaded = await loadSource(given, source);
  const { notes, site, trace } = loaded;
  // Print only the trace importer's general notes here. Notes with a `share` (the fraction of the
  // trace's work that they affect) are printed later, above the result table.
  printImportNotes(
    given,
    notes.filter(({ share }) => share === undefined),
  );
  const config = clusterOptions(loaded, layers);
  if (site !== undefined) printNote(given, `note: ${siteNote(site)}`);
  noteModelSizes(given, layers, { trace, site });
  warnOfModelSize(given, layers, site);
  if (policies.includes(AUTO.name)) printNote(given, `note: ${autoText(autoPolicy(config).name)}`);
  const out = textOf(given, 'out');
  const seeds = numberOf(given, 'seeds')!;
  const compared = await withBar(given, {
    trace: source,
    policies,
    config,
    seeds,
    resample: isSet(given, 'resample'),
    out,
    reports: reportsAsked(given),
    replace: isSet(given, 'replace'),
    names: namesOf(given),
    jobs: numberOf(given, 'jobs') ?? comparisonJobs(source.path, policies.length * seeds),
    command: commandLine(),
  });
  const where = out === undefined ? '' : `\nreport: ${join(out, 'report.html')}`;
  const isOwned = config.fixed === true || site !== undefined;
  const text = isSet(given, 'brief')
    ? briefText(compared)
    : comparisonText(isOwned ? withoutSales(compared) : compared, compared.differingOptions);
  printResult(given, text + cullingHint(policies) + where, plainComparison(compared));
}

/** The default number of workers. It is 0 if one would do, or if only we can read the trace. */
function comparisonJobs(tracePath: string, runs: number): number {
  const jobs = Math.min(runs, defaultJobs());
  const found = statSync(tracePath);
  const isShared = (found.isFile() || found.isDirectory()) && !/^\/(dev|proc)\//.test(tracePath);
  return jobs > 1 && isShared ? jobs : 0;
}

function namesOf(given: Arguments): Names {
  const pairs = wordsOf(given, 'name').map((text) => {
    // Split POLICY=NAME at the last "=", because POLICY may include options written as key=value.
    const [, policy, name] = /^(.+)=(.+)$/.exec(text) ?? [];
    if (name !== undefined) return [policy, name];
    throw new NbosError('usage', `--name: expected POLICY=NAME, found "${text}"`);
  });
  return Object.fromEntries(pairs);
}

/** Runs the comparison with a progress bar, and prints warnings above the bar. */
async function withBar(given: Arguments, options: CompareOptions): Promise<ComparedPolicies> {
  const bar = startProgress('comparing', { unit: 'runs', quiet: isSet(given, 'quiet') });
  try {
    return await compare({
      ...options,
      signal: interruption.signal,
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
    runs,
    warnings,
    differingOptions: options?.rows ?? [],
  };
}

function studyFor(given: Arguments): Study {
  return findStudy(demandedText(given, 'file'), {
    trace: textOf(given, 'trace'),
    scenario: textOf(given, 'scenario') as ScenarioName | undefined,
    seeds: numberOf(given, 'seeds'),
  });
}

/** Loads an experiment's trace files, and prints the importer's notes once for each file. */
async function noteTraces(given: Arguments, { matrices }: Study): Promise<void> {
  const said = new Set<LoadedTrace>();
  for (const { spec } of matrices.flatMap(({ traces }) => traces)) {
    if (!('path' in spec)) continue;
    const loaded = await withReadingBar(given, (bar) => loadFile(spec, bar));
    if (!said.has(loaded)) printImportNotes(given, loaded.notes);
    said.add(loaded);
  }
}

/** `nbos experiment validate`: checks an experiment and counts its runs, without running them. */
export async function validateExperiment(given: Arguments): Promise<void> {
  const study = studyFor(given);
  await noteTraces(given, study);
  const runs = runsOf(await planMatrices(study.matrices)).length;
  const points = pointCount(study.matrices);
  printResult(given, `${study.name}: valid, ${points} points, ${runs} distinct runs`, {
    name: study.name,
    points,
    runs,
  });
}

/** `nbos experiment show`: lists an experiment's runs, and whether each already has a result. */
export async function showExperiment(given: Arguments): Promise<void> {
  const study = studyFor(given);
  const out = textOf(given, 'out') ?? join('results', study.name);
  const runs = runsOf(await planMatrices(study.matrices));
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
export async function runOneExperiment(given: Arguments): Promise<void> {
  const study = studyFor(given);
  const out = textOf(given, 'out') ?? join('results', study.name);
  const shard = shardOf(textOf(given, 'shard'), process.env);
  await noteTraces(given, study);
  const bar = startProgress(study.name, { unit: 'runs', quiet: isSet(given, 'quiet') });
  let outcome: ExperimentOutcome;
  try {
    outcome = await runExperiment(study, {
      out,
      jobs: numberOf(given, 'jobs') ?? defaultJobs(),
      resume: isSet(given, 'resume'),
      shard,
      names: namesOf(given),
      only: textOf(given, 'only'),
      timeoutMs: numberOf(given, 'timeout'),
      signal: interruption.signal,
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
export async function reportOn(given: Arguments): Promise<void> {
  const folder = demandedText(given, 'folder');
  const pdf = { widthPt: pointsOf(demandedText(given, 'width')), font: textOf(given, 'font') };
  const files = await writeReport(folder);
  if (isSet(given, 'pdf')) files.push(...(await writePdfs(folder, pdf)));
  printResult(given, files.join('\n'), { files });
}

/** `nbos demo`: compares six policies on a synthetic workload, and prints the results. */
export async function demonstrate(given: Arguments): Promise<void> {
  const started = performance.now();
  const out = given['out'] === undefined ? join('results', 'demo') : demandedText(given, 'out');
  const { trace, compared, report, hosts } = await runDemo({
    seed: numberOf(given, 'seed')!,
    out,
    compare: (options) => withBar(given, options),
  });
  const { sessions, cells, endMs } = trace;
  const seconds = ((performance.now() - started) / 1000).toFixed(1);
  const text = (isSet(given, 'all') ? comparisonText : demoText)(compared);
  const names = [AUTO.name, ...Object.keys(POLICIES)].join(', ');
  printResult(
    given,
    `${shortNumber(sessions.count)} sessions, ${shortNumber(cells.count)} cells in ` +
      `${shortNumber(endMs / 3_600_000)} h, on at most ${hosts} hosts of 8 GPUs (scenario paper)\n\n` +
      `${text}\n${seconds} s; all measures, CSV files and figures: ${report}\n` +
      `built-in policies: ${names}; your own trace: npx nbos simulate --trace PATH`,
    { out, ...(plainComparison(compared) as object) },
  );
}
