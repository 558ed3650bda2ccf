import { NbosError } from '../../core/errors.ts';
import { TraceBuilder } from '../native/trace-builder.ts';
import { isUnassigned, MAX_GAP_INTERVALS, ownerFromLabels, readUtilisation } from './dcgm.ts';
import { DcgmHardwareCollector, hostnameFromLabels, type LabelLookup } from './dcgm-hardware.ts';
import type { ImportContext, Importer, ImportResult } from './importer.ts';
import { addSampledSession, splitAtGaps } from './sampled-sessions.ts';

/** Prefix of the stand-in user for a GPU without labels. The space keeps it apart from pod names. */
const NAMELESS = 'GPU ';
/** More memory in use than this is taken for a notebook, and less for a desktop or the driver. */
const HELD_MB = 500;
/** Without memory samples, a longer pause on a GPU is taken for a change of user. */
const LONGEST_PAUSE_MS = 2 * 3_600_000;

function holderOf(label: LabelLookup): string {
  if (!isUnassigned(ownerFromLabels(label))) return ownerFromLabels(label);
  const gpu = label('UUID') || `${hostnameFromLabels(label) || label('instance')}/${label('gpu')}`;
  return `${NAMELESS}${gpu} ${label('GPU_I_ID')}`.trimEnd();
}

/**
 * Makes sessions from the GPU metrics at `path`, without a log. A pod's session lasts as its
 * samples do. Samples that name no pod give one session for each period in which a GPU was held.
 */
async function read(context: ImportContext): Promise<ImportResult> {
  const { path, notes, name, source, licence } = context;
  const options = { ...context.options, gpuMetrics: path };
  const inUse = new DcgmHardwareCollector();
  const use = await readUtilisation({ ...context, options }, holderOf);
  const { samples, memory, owners, orders, shares, site } = use;
  const { intervalMs } = site;
  const time = samples.timeMs.data;
  const builder = new TraceBuilder();
  for (const [at, user] of owners.entries()) {
    const isNameless = user.startsWith(NAMELESS);
    const held = memory.timesAbove(user, HELD_MB);
    if (held?.size) inUse.addMemory(user, memory.peakMb(user)!);
    const order = orders[at]!.filter(
      (i) => !isNameless || held?.has(time[i]!) || samples.value.data[i]! > options.rawThresholdPct,
    );
    const gapMs = Math.max(
      isNameless && !held ? LONGEST_PAUSE_MS : 0,
      MAX_GAP_INTERVALS * intervalMs,
    );
    for (const [part, own] of splitAtGaps(order, time, gapMs).entries()) {
      const [startMs, endMs] = [time[own[0]!]!, time[own.at(-1)!]! + intervalMs];
      const gpuMemoryMb = memory.peakMb(user, { startMs, endMs });
      const span = { id: `${user}#${part + 1}`, user, startMs, endMs, gpuMemoryMb };
      addSampledSession(builder, options, { samples, own, intervalMs, shares }, span);
      if (isNameless) notes.add('sessions-assumed', assumption(held !== undefined), `"${span.id}"`);
    }
  }
  if (builder.sessionCount === 0)
    throw new NbosError('trace-empty', `${path}: no GPU was ever in use`, 'Check the days.');
  const hasUnassigned = owners.some((owner) => owner.startsWith(NAMELESS));
  const trace = builder.build({ name, source, licence, rebase: true });
  return { trace, site: { ...site, hasUnassigned, modelMb: inUse.facts().modelMb } };
}

function assumption(hasMemory: boolean): string {
  const end = hasMemory
    ? 'its memory is free'
    : 'it is idle for two hours (a query for DCGM_FI_DEV_FB_USED gives the real time)';
  return `samples name no pod or user, so each GPU counts as one user, whose notebook closes when ${end}`;
}

/** Imports only the --gpu-metrics file, when its samples name no job or user of the site's log. */
export function importMetricsOnly(context: ImportContext, labels: string): Promise<ImportResult> {
  const { path, notes, options } = context;
  notes.clear();
  notes.assume('log-unused', `${path} is not used: no sample has ${labels}`);
  return read({ ...context, path: options.gpuMetrics });
}

/** The importer for a Prometheus range query of DCGM's metrics. */
export const dcgmImporter: Importer = {
  format: 'dcgm',
  title: "DCGM's metrics from Prometheus, without a log",
  recognizes: ({ headers: [header] }) =>
    header?.list === 'data.result' || header?.names.includes('data.resultType') === true,
  read,
};
