import type { ImportNoteList } from '../native/import-notes.ts';

/** Interprets the names that Slurm, Kubernetes and DCGM give to GPUs and to parts of GPUs. */

const MIG_PROFILE = /(?:^|[^a-z\d])(?:([1-7])c\.)?([1-7])g\.(\d+)gb/i;
/**
 * GB per MIG slice that identify NVIDIA's A30, which has four slices instead of seven. No GPU with
 * seven slices has this amount per slice.
 */
const A30_GB_PER_SLICE = 6;

/**
 * The part of a GPU that a MIG profile such as `a100_1g.10gb` stands for, or undefined for other
 * names. Rounded down to thousandths, so that all slices of a GPU fit on one simulated GPU.
 */
export function migShare(name: string): number | undefined {
  const [, compute, slices, gb] = MIG_PROFILE.exec(name) ?? [];
  if (slices === undefined) return undefined;
  const perGpu = Number(gb) === A30_GB_PER_SLICE * Number(slices) ? 4 : 7;
  return Math.floor((1_000 * Number(compute ?? slices)) / perGpu) / 1_000;
}

const REMARKS = {
  'gpu-mig': 'is a MIG slice, and counts as its part of a GPU',
  'gpu-by-model': 'is taken as a model of GPU, and counts as a whole GPU',
  'resource-ignored': 'is not understood, and does not count as a GPU beside the GPUs of its job',
  'label-ignored': 'is a label that is not understood, and is ignored',
} as const;

export type GpuNameWarningCode = keyof typeof REMARKS;

/**
 * Adds an import warning that says how a GPU resource or label name was interpreted. Occurrences
 * are counted separately for each name.
 */
export function warnOfGpuName(
  notes: ImportNoteList,
  code: GpuNameWarningCode,
  name: string,
  where: string,
): void {
  notes.addForName(code, name, REMARKS[code], where);
}
