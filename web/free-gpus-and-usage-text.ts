import { memoryTotals, sumMb } from '../core/gpus/usage.ts';
import type { UserUsage } from '../live/protocol/api/admin-types.ts';
import { gbText } from '../live/protocol/wire/gpu-memory.ts';
import type { HostRow } from './host-and-notebook-rows.ts';

/** The wording of the home page. It leaves out figures on which nobody would act. */

/** A limit on kernels or on saved variables is shown once this share of it is used. */
const NEAR_LIMIT = 0.5;
const MIN_SHOWN_MB = 100;

/** How much of a host's GPUs a new cell could use; '' if the host takes no cells. */
export function freeGpusText({ state, gpus }: Pick<HostRow, 'state' | 'gpus'>): string {
  if ((state !== 'up' && state !== 'reserved') || gpus.length === 0) return '';
  const { total, free } = memoryTotals({ gpus, parked: [], waiting: [] });
  const open = gpus.filter(
    ({ isExcluded, holders }) => !isExcluded && !holders.some(({ leasedShare }) => leasedShare),
  );
  if (total === 0) return `${open.length} of ${gpus.length} free`;
  const holders = open.flatMap((gpu) => gpu.holders);
  const idleMb = sumMb(holders.filter((each) => each.state === 'idle' && !each.isStuck));
  const more = idleMb === 0 ? '' : `, and idle notebooks can give up ${gbText(idleMb)}`;
  return `${gbText(free)} free${more}`;
}

/** The rows of "My usage", each a label and a value. */
export function usageRows(usage: UserUsage): [string, string][] {
  const { gpuHours, gpus, memoryMb, cpus, kernels, stateMb, jobLogsMb = 0 } = usage;
  const isNear = ({ used, most }: typeof gpus): boolean => most > 0 && used >= most * NEAR_LIMIT;
  const share = ({ used, most }: typeof gpus, text: (value: number) => string = rounded): string =>
    most > 0 ? `${text(used)} of ${text(most)}` : text(used);
  const rows: [isShown: boolean, label: string, value: string][] = [
    [true, 'GPU time in the last 7 days', share(gpuHours, hoursText)],
    [gpus.most > 0, 'GPUs', share(gpus)],
    [memoryMb.used > 0 || memoryMb.most > 0, 'Memory', share(memoryMb, sizeText)],
    [cpus.most > 0, 'CPU cores', share(cpus)],
    [isNear(kernels), 'Open notebooks, terminals and jobs', share(kernels)],
    [isNear(stateMb) || stateMb.used >= MIN_SHOWN_MB, 'Saved variables', share(stateMb, savedText)],
    [jobLogsMb >= MIN_SHOWN_MB, 'Job logs', sizeText(jobLogsMb)],
  ];
  return rows.filter(([isShown]) => isShown).map(([, label, value]) => [label, value]);
}

function rounded(value: number): string {
  return String(Number(value.toFixed(1)));
}

function hoursText(hours: number): string {
  return hours < 1 ? `${Math.round(hours * 60)} min` : `${rounded(hours)} h`;
}

function sizeText(mb: number, mbPerGb = 1024): string {
  return mb < mbPerGb ? `${Math.round(mb)} MB` : gbText(mb, mbPerGb);
}

/** Saved variables are counted in decimal units, as on the other pages. */
function savedText(mb: number): string {
  return sizeText(mb, 1000);
}
