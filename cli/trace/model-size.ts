import { resolveConfig } from '../../core/config/config.ts';
import type { Config, PartialConfig } from '../../core/config/options.ts';
import { assumedModelSizeOptions } from '../../sim/scenarios.ts';
import type { RecordedSite } from '../../traces/formats/dcgm-hardware.ts';
import { gpuMemoryText, sortedSessionGpuMemoryMb } from '../../traces/native/gpu-memory.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { formatShortNumber } from '../../util/text/text-table.ts';
import { type ParsedArguments, printNote } from '../arguments.ts';

/** GPU memory assumed when neither metrics nor options give it: that of an A100 or H100. */
const ASSUMED_GB = 80;

/** Options that give the site's median size to the sessions whose own size was not measured. */
export function medianModelSizeOptions(site: RecordedSite | undefined): PartialConfig {
  return site?.modelMb === undefined ? {} : assumedModelSizeOptions(site.modelMb / 1000);
}

/** The sizes that the names of the site's GPU models give, such as 80 for "A100-SXM4-80GB". */
export function gpuGbFromModelNames(site: RecordedSite | undefined): number[] {
  return (site?.gpuModels ?? []).flatMap((name) => Number(/(\d+) ?GB/i.exec(name)?.[1]) || []);
}

/** Says which model sizes a run with `config` uses, and where they come from. */
export function modelSizeText(
  trace: Trace,
  config: Config,
  site: RecordedSite | undefined,
): string {
  const sizes = Object.values(config.modelSizesMb).map((mb) => formatShortNumber(mb / 1000));
  const others = `${sizes.join(', ') || 0} GB`;
  const traced = gpuMemoryText(trace);
  if (config.modelSizesFrom === 'options')
    return `${others} (as given${traced && `; the trace has ${traced}`})`;
  const isMedian = sizes.join() === formatShortNumber((site?.modelMb ?? Number.NaN) / 1000);
  const assumed = `${others} (${isMedian ? 'the median of peak GPU memory' : 'a guess'})`;
  if (traced === '') return assumed;
  const isComplete = sortedSessionGpuMemoryMb(trace).length === trace.sessions.count;
  return `${traced} (each session's own peak GPU memory)${isComplete ? '' : `, and ${assumed} in the others`}`;
}

/** Tells the user which model sizes are simulated, if the trace has any. */
export function printModelSizeNote(
  given: ParsedArguments,
  layers: readonly PartialConfig[],
  { trace, site }: { readonly trace: Trace; readonly site: RecordedSite | undefined },
): void {
  if (trace.sessions.gpuMemoryMb === undefined && site?.modelMb === undefined) return;
  const config = resolveConfig(medianModelSizeOptions(site), ...layers);
  printNote(given, `note: models take ${modelSizeText(trace, config, site)}`);
}

/**
 * Returns a warning if the configured model size exceeds a GPU's memory, else ''. The simulator
 * itself does not check that.
 */
export function modelSizeWarning(chosen: PartialConfig, site?: RecordedSite): string {
  const modelGb = Math.max(0, ...Object.values(chosen.modelSizesMb ?? {})) / 1000;
  const given = (chosen.hostTypes ?? []).map(({ vramMb, gpus }) => gpus && vramMb / gpus / 1000);
  const knownGb =
    (chosen.gpuSizeMb ?? 0) / 1000 ||
    Math.max(0, ...gpuGbFromModelNames(site)) ||
    Math.max(0, ...given);
  if (modelGb <= (knownGb || ASSUMED_GB)) return '';
  const gpu = knownGb ? `the largest GPU (${knownGb} GB)` : `a GPU of ${ASSUMED_GB} GB (assumed)`;
  return `a model of ${modelGb} GB does not fit ${gpu}, but is simulated as if it did. Check --model-gb, unless models span several GPUs.`;
}

export function warnOfModelSize(
  given: ParsedArguments,
  layers: readonly PartialConfig[],
  site?: RecordedSite,
): void {
  const warning = modelSizeWarning(Object.assign({}, ...layers), site);
  if (warning !== '') printNote(given, `warning: ${warning}`);
}
