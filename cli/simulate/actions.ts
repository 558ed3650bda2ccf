import { existsSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import {
  AUTO_POLICY_DESCRIPTION,
  autoPolicyChoiceText,
  chooseAutoPolicy,
} from '../../core/auto-policy.ts';
import { DURATION_FORMAT_HINT } from '../../core/config/duration.ts';
import { PLACEMENTS } from '../../core/placements/index.ts';
import { POLICIES } from '../../core/policies/index.ts';
import { JOURNAL_FILE } from '../../core/record/journal.ts';
import { INTERNAL_OPTIONS } from '../../live/site/internal-options.ts';
import { COMMON_OPTIONS_BY_GOAL } from '../../live/site/options-by-operator-goal.ts';
import { buildRunConfig, resolvePolicy } from '../../sim/policy-file.ts';
import { summaryAsJson } from '../../sim/record/summary.ts';
import { buildRequestedRunConfig } from '../../sim/run-config.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import { importNoteText, sortNotesByShare } from '../../traces/native/import-notes.ts';
import { interruptController } from '../../util/async/ctrl-c-controller.ts';
import { configTable } from '../../util/config/config.ts';
import { formatShortNumber, textTable } from '../../util/text/text-table.ts';
import {
  getString,
  isFlagSet,
  type ParsedArguments,
  printNote,
  printResult,
  requireString,
} from '../arguments.ts';
import { configLayersFromFlags, requestedReports } from '../simulation-flags.ts';
import { startProgressBar } from '../text/progress.ts';
import { summaryText } from '../text/summary.ts';
import { printImportNotes } from '../trace/actions.ts';
import { printModelSizeNote, warnOfModelSize } from '../trace/model-size.ts';
import { clusterOptionsForTrace, recordedServersNote } from '../trace/recorded-cluster.ts';
import { loadTraceFromSpec, traceSpecFromFlags } from '../trace/trace-spec.ts';
import { explainSimulatedCell } from './explain.ts';
import type { Explanation } from './explanation.ts';
import { runSourceOf } from './repeat-run.ts';

/** `nbos simulate`: runs one trace under one policy, and prints a summary. */
export async function runSimulateCommand(given: ParsedArguments): Promise<void> {
  const name = requireString(given, 'policy');
  const layers = await configLayersFromFlags(given);
  const resolved = await resolvePolicy(name, ...layers);
  const named = resolved.policy;
  buildRunConfig(named, ...layers);
  const source = traceSpecFromFlags(given, requireString(given, 'trace'));
  const loaded = await loadTraceFromSpec(given, source);
  const { trace, notes, site } = loaded;
  const options = clusterOptionsForTrace(loaded, layers);
  if (site !== undefined) printNote(given, `note: ${recordedServersNote(site)}`);
  printModelSizeNote(given, layers, { trace, site });
  warnOfModelSize(given, layers, site);
  // Print only the trace importer's general notes here. Notes with a `share` (the fraction of the
  // trace's work that they affect) are printed later, above the summary table.
  printImportNotes(
    given,
    notes.filter(({ share }) => share === undefined),
  );
  const policy = name === AUTO_POLICY_DESCRIPTION.name ? chooseAutoPolicy(options) : named;
  if (name === AUTO_POLICY_DESCRIPTION.name)
    printNote(given, `note: ${autoPolicyChoiceText(policy.name)}`);
  const config = buildRequestedRunConfig(policy, options);
  const progress = startProgressBar(policy.name, {
    unit: 'cells',
    quiet: isFlagSet(given, 'quiet'),
  });
  const out = getString(given, 'out');
  const started = performance.now();
  try {
    const result = await simulateToFolder({
      trace,
      policy,
      config,
      out,
      reports: requestedReports(given),
      replace: isFlagSet(given, 'replace'),
      check: isFlagSet(given, 'check'),
      provenance: { source: runSourceOf(source, { ...resolved, policy }, config, options) },
      importNotes: notes,
      onProgress: progress.update,
      onWarning: (warning) => {
        progress.end();
        printNote(given, `warning: ${warning}`);
      },
      signal: interruptController.signal,
    });
    progress.end();
    printImportNotes(
      given,
      result.notes.filter(({ share }) => share === undefined),
    );
    const aboutWork = sortNotesByShare([...notes, ...result.notes]).filter(
      ({ share }) => share !== undefined,
    );
    const first = aboutWork.map((note) => `${importNoteText(note)}\n`).join('');
    const seconds = (performance.now() - started) / 1000;
    const rate = trace.cells.count / Math.max(1e-9, result.timings.engineMs / 1000);
    const where = out === undefined ? 'no --out: nothing was written' : `reports in ${out}`;
    const took = `${seconds.toFixed(2)} s, engine ${formatShortNumber(Math.round(rate))} cells/s`;
    printResult(given, `${first}${summaryText(result.summary, config)}${where} (${took})`, {
      out: out === undefined ? null : resolve(out),
      summary: summaryAsJson(result.summary),
      warnings: result.warnings,
      notes: [...notes, ...result.notes],
      timings: result.timings,
    });
  } finally {
    progress.end();
  }
}

/** `nbos explain`: prints why a cell waits or waited. */
export async function runExplainCommand(given: ParsedArguments): Promise<void> {
  const { text, json } = await explanationOf(given);
  printResult(given, text, json);
}

/** Explains a cell of a simulated run, a recorded live run or a running notebook. */
async function explanationOf(given: ParsedArguments): Promise<Explanation> {
  const run = requireString(given, 'run');
  const isFolder = statSync(run, { throwIfNoEntry: false })?.isDirectory() === true;
  const isRun = isFolder || (run.includes('/') && !run.endsWith('.ipynb'));
  const isRecorded = existsSync(join(run, JOURNAL_FILE));
  if (isRun && !isRecorded) return explainSimulatedCell(given);
  const { explainFromJournal, explainLiveCell } = await import('./explain-recorded.ts');
  return isRecorded ? explainFromJournal(given) : explainLiveCell(given);
}

/** `nbos policy list`: prints the built-in scheduling policies and placement strategies. */
export function listPolicies(given: ParsedArguments): Promise<void> {
  const policies = Object.values(POLICIES).map(({ name, summary }) => ({ name, summary }));
  const placements = Object.values(PLACEMENTS).map(({ name, summary }) => ({ name, summary }));
  const own = Object.values(POLICIES).flatMap(({ name, options = {} }) =>
    Object.entries(options).map(
      ([key, option]) =>
        `${name}: --set policyOptions.${key}=${option.default}, ${option.meaning}\n`,
    ),
  );
  const table = (kind: string, rows: typeof policies): string =>
    textTable(
      [kind, 'what it does'],
      rows.map(({ name, summary }) => [name, summary]),
    );
  printResult(
    given,
    `${table('policy', [AUTO_POLICY_DESCRIPTION, ...policies])}\n${own.join('')}\n${table('placement', placements)}\n` +
      'A .ts or .js file of your own can be used in place of a policy name: --policy ./mine.ts',
    { policies, placements },
  );
  return Promise.resolve();
}

/** Shortens a description of legal values by removing text that most options share. */
function briefly(values: string): string {
  return values.replace(/ \(ms\), or a duration .*$/, ' ms').replace(' to 1000000000000000', '');
}

/** `nbos config`: prints the options with their units, defaults, legal values and meanings. */
export async function showConfig(given: ParsedArguments): Promise<void> {
  const { LIVE_OPTIONS } = await import('../../live/options.ts');
  const rows = [...configTable(), ...configTable(LIVE_OPTIONS)].map((row) => ({
    ...row,
    internal: INTERNAL_OPTIONS.has(row.option),
  }));
  const ofUp = await (await import('../live/serve/up-defaults.ts')).upCommandDefaults();
  const prefixOf = ({ option, internal, default: usual }: (typeof rows)[number]): string => {
    const live = shown(ofUp[option] ?? usual);
    return internal ? 'internal: ' : live === shown(usual) ? '' : `(nbos up: ${live}) `;
  };
  const listed = rows.filter(({ internal }) => !internal || isFlagSet(given, 'all'));
  const leading = Object.values(COMMON_OPTIONS_BY_GOAL).flat();
  const first = leading.flatMap((name) => listed.filter(({ option }) => option === name));
  const text = textTable(
    ['option', 'unit', 'default', 'source', 'meaning; values'],
    [...first, ...listed.filter((row) => !first.includes(row))].map((row) => [
      row.option,
      row.unit,
      shown(row.default),
      row.source,
      `${prefixOf(row)}${row.meaning} (${briefly(row.values)})`,
    ]),
    { width: process.stdout.columns ?? 140 },
  );
  const hidden = rows.length - listed.length;
  const lines = [
    text,
    `Most sites need only the first ${first.length} options, down to ${leading.at(-1)}.`,
    `Times in ms may be given as ${DURATION_FORMAT_HINT}.`,
    'Policies change some defaults; --effective shows those of a running gateway.',
    ...(hidden > 0 ? [`--all also lists ${hidden} internal options of the live system.`] : []),
  ];
  printResult(given, lines.join('\n'), rows);
}

/** Formats an option's default value. Arrays and objects show only their number of items. */
function shown(value: unknown): string {
  if (Array.isArray(value)) return value.length === 0 ? '[]' : `[${value.length} items]`;
  if (typeof value === 'object') return `{${Object.keys(value as object).length} items}`;
  return String(value);
}
