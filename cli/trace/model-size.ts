import type { PartialConfig } from '../../core/config/options.ts';
import type { Site } from '../../traces/formats/site.ts';
import { type Arguments, printNote } from '../arguments.ts';

/** GPU memory assumed when neither metrics nor options give it: that of an A100 or H100. */
const ASSUMED_GB = 80;

/**
 * Returns a warning if the configured model size exceeds a GPU's memory, else ''. The simulator
 * itself does not check that.
 */
export function modelSizeWarning(chosen: PartialConfig, site?: Site): string {
  const modelGb = Math.max(0, ...Object.values(chosen.modelSizesMb ?? {})) / 1000;
  const named = (site?.gpuModels ?? []).map((name) => Number(/(\d+) ?GB/i.exec(name)?.[1] ?? 0));
  const given = (chosen.hostTypes ?? []).map(({ vramMb, gpus }) => gpus && vramMb / gpus / 1000);
  const knownGb = Math.max(0, ...named) || Math.max(0, ...given);
  if (modelGb <= (knownGb || ASSUMED_GB)) return '';
  const gpu = knownGb ? `the largest GPU (${knownGb} GB)` : `a GPU of ${ASSUMED_GB} GB (assumed)`;
  return `a model of ${modelGb} GB does not fit ${gpu}, but is simulated as if it did. Check --model-gb, unless models span several GPUs.`;
}

export function warnOfModelSize(
  given: Arguments,
  layers: readonly PartialConfig[],
  site?: Site,
): void {
  const warning = modelSizeWarning(Object.assign({}, ...layers), site);
  if (warning !== '') printNote(given, `warning: ${warning}`);
}
