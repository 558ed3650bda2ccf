import { createHash } from 'node:crypto';
import { NbosError } from '../../core/errors.ts';
import { MAX_GPU_MEMORY_MB } from '../native/gpu-memory.ts';
import { NameInterner } from '../native/interning.ts';
import { type JsonObject, memberAt } from '../tables/json.ts';
import { streamJsonLists } from '../tables/json-stream.ts';
import {
  DcgmHardwareCollector,
  HOSTNAME_LABEL_NAMES,
  hostnameFromLabels,
  type LabelLookup,
  type RecordedSite,
} from './dcgm-hardware.ts';
import { MS_PER_S, throwInvalidField } from './gpu-and-time-fields.ts';
import { migShare, warnOfGpuName } from './gpu-names.ts';
import { GpusPerResourceUnit, unknownResourceError } from './gpu-resources.ts';
import type { ImportContext } from './importer.ts';
import { MemorySamples } from './memory-samples.ts';
import { MetricSamples, samplingIntervalMs } from './sampled-sessions.ts';

/** Reads GPU utilisation from the results of Prometheus range queries for DCGM's metrics. */

const METRIC = 'DCGM_FI_DEV_GPU_UTIL';
/** DCGM measures MIG slices only with this metric, which runs from 0 to 1. */
const MIG_METRIC = 'DCGM_FI_PROF_GR_ENGINE_ACTIVE';
/** GPU memory in use, in MiB. */
const MEMORY_METRIC = 'DCGM_FI_DEV_FB_USED';
const MB_PER_MIB = 1.048576;
const MAX_MIB = Math.floor(MAX_GPU_MEMORY_MB / MB_PER_MIB);
/**
 * A gap of more than this many sampling intervals between two GPU samples suggests a lost query or
 * an outage of the DCGM exporter.
 */
export const MAX_GAP_INTERVALS = 5;
const MAX_NAMES = 0xffff;
const MAX_SECONDS = 1e11;
/**
 * Labels that name the user or pod that holds a GPU, in order of preference. Prometheus renames the
 * exporter's `pod` label to `exported_pod` if it adds a `pod` label of its own.
 */
const OWNER_LABELS = ['username', 'user', 'exported_pod', 'pod'];
const GPU_LABELS = ['gpu', 'vgpu', 'GPU_I_ID', 'GPU_I_PROFILE'];

/** GPU utilisation samples from NVIDIA's DCGM exporter, grouped by pod, user or job. */
export interface DcgmUtilisation {
  readonly samples: MetricSamples;
  readonly memory: MemorySamples;
  /**
   * Names of the pods, users or jobs that held GPUs. `samples.pod` holds indexes into this list;
   * index 0 stands for a GPU that nobody held.
   */
  readonly owners: readonly string[];
  /**
   * For each pod, user or job in `owners`: the indexes of its utilisation samples, sorted by time
   * and without duplicates.
   */
  readonly orders: Uint32Array[];
  /**
   * For each sample: the fraction of a GPU that the pod or user holds; below 1 with MIG or time
   * slicing.
   */
  readonly shares: Float64Array;
  /** time of the earliest GPU utilisation sample, in ms since 1970 */
  readonly fromMs: number;
  readonly site: RecordedSite;
}

/** A GPU, or a MIG slice of a GPU. */
interface Device {
  /** the device's size as a fraction of a whole GPU */
  readonly size: number;
  /** false if the query removed the labels that tell the GPUs of different hosts apart */
  readonly isIdentified: boolean;
  readonly where: string;
  isMeasured: boolean;
}

/**
 * Reads the file of --gpu-metrics: one Prometheus response, or several concatenated ones.
 * @throws NbosError file-corrupt, trace-bad-header, trace-bad-value, trace-empty
 */
export async function readUtilisation(
  context: ImportContext,
  ownerOf = ownerFromLabels,
): Promise<DcgmUtilisation> {
  const { notes, options } = context;
  const path = options.gpuMetrics;
  const resources = new GpusPerResourceUnit(options.gpuTres);
  const samples = new MetricSamples();
  const owners = new NameInterner('pods', 0xffffffff);
  const gpus = new NameInterner('GPUs', MAX_NAMES);
  const devices = new Map<number, Device>();
  const survey = new DcgmHardwareCollector();
  const memory = new MemorySamples();
  const onElement = (series: JsonObject, position: number): void => {
    const label = (name: string): string => String(memberAt(series, ['metric', name]) ?? '');
    const where = `${path}: ${seriesName(label) || `series ${position + 1}`}`;
    if (label('__name__') === MEMORY_METRIC) {
      const name = ownerOf(label);
      readValues(context, series['values'], where, MAX_MIB, (timeMs, mib) => {
        const mb = Math.round(mib * MB_PER_MIB);
        survey.addMemory(isUnassigned(name) ? '' : name, mb);
        memory.add(name, timeMs, mb);
      });
      return;
    }
    survey.addGpu(label);
    if (![METRIC, MIG_METRIC, ''].includes(label('__name__')))
      throwInvalidField(
        `${where}.metric.__name__`,
        label('__name__'),
        `${METRIC}, ${MIG_METRIC} or ${MEMORY_METRIC}`,
      );
    for (const name of Object.keys(series['metric'] ?? {}))
      if (/gpu|(^|_)(mig|mps)(_|$)/i.test(name) && !GPU_LABELS.includes(name))
        warnOfGpuName(notes, 'label-ignored', name, where);
    const owner = owners.numberOf(ownerOf(label));
    // The host name may be the exporter's pod, whose name changes with each restart.
    const identity = label('UUID') || `${hostnameFromLabels(label)}/${label('gpu')}`;
    const gpu = gpus.numberOf([identity, label('GPU_I_ID'), label('GPU_I_PROFILE')].join('/'));
    const slice = label('GPU_I_PROFILE') || (label('GPU_I_ID') && 'GPU_I_ID');
    const size = slice === '' ? 1 : (resources.gpusPerUnit(slice) ?? migShare(slice));
    if (size === undefined) throw unknownResourceError(slice, where);
    if (slice !== '') warnOfGpuName(notes, 'gpu-mig', slice, where);
    const isIdentified = Boolean(label('UUID') || (hostnameFromLabels(label) && label('gpu')));
    const device = devices.get(gpu) ?? { size, isIdentified, where, isMeasured: !slice };
    devices.set(gpu, device);
    const isRatio = label('__name__') === MIG_METRIC;
    readValues(context, series['values'], where, isRatio ? 1 : 100, (timeMs, value) => {
      const percent = isRatio ? 100 * value : value;
      device.isMeasured ||= isRatio || percent > 0;
      samples.pod.push(owner);
      samples.timeMs.push(timeMs);
      samples.gpu.push(gpu);
      samples.value.push(percent);
    });
  };
  let responses = 0;
  const onDocument = (response: unknown): void =>
    checkResponse(context, response, `${path}: response ${++responses}`);
  await streamJsonLists(path, { list: 'data.result', many: true, onElement, onDocument });
  if (samples.pod.length === 0)
    throw new NbosError('trace-empty', `${path} has no samples`, `Check the query for ${METRIC}.`);
  const message = `MIG slices that look idle because ${METRIC} does not measure them; append a query for ${MIG_METRIC}`;
  for (const { isMeasured, where } of devices.values())
    if (!isMeasured) notes.add('mig-unmeasured', message, where);
  notes.changesDemand('mig-unmeasured');
  const orders = samples.byPod(owners.names.length).map((order) => samples.distinct(order));
  const intervalMs = samplingIntervalMs({ ...context, path }, samples, orders);
  const time = samples.timeMs.data.subarray(0, samples.timeMs.length);
  const fromMs = time.reduce((a, b) => Math.min(a, b));
  const spanMs = time.reduce((a, b) => Math.max(a, b)) + intervalMs - fromMs;
  const hasUnassigned = owners.names.some(
    (name, at) => isUnassigned(name) && orders[at]!.length > 0,
  );
  return {
    fromMs,
    site: { ...survey.facts(), hasUnassigned, spanMs, intervalMs },
    samples,
    memory,
    owners: owners.names,
    orders,
    shares: sharesOf(context, samples, orders, devices),
  };
}

/** The user or pod that holds a series' GPU, or ''. */
export function ownerFromLabels(label: LabelLookup): string {
  return OWNER_LABELS.map(label).find(Boolean) ?? '';
}

/** A selector that finds the series in Prometheus; '' if it has no identifying label. */
function seriesName(label: LabelLookup): string {
  const gpu = label('gpu') ? 'gpu' : 'UUID';
  const pairs = [...HOSTNAME_LABEL_NAMES, gpu, 'GPU_I_ID', 'hpc_job', ...OWNER_LABELS]
    .filter((name) => label(name) !== '')
    .map((name) => `${name}=${JSON.stringify(label(name).slice(0, 80))}`);
  const metric = /^\w{0,80}/.exec(label('__name__'))![0];
  return pairs.length === 0 ? '' : `${metric}{${pairs.join(',')}}`;
}

/**
 * Whether a GPU with this pod or user label is held by nobody. Prometheus labels such a GPU with
 * the DCGM exporter's own pod.
 */
export function isUnassigned(owner: string): boolean {
  return owner === '' || owner.includes('dcgm-exporter');
}

/**
 * Warns about GPU activity in the metrics that belongs to no imported job or notebook server.
 * Returns the cluster description `site`, with `otherGpus` set to the peak number of GPUs busy with
 * that other work.
 */
export function warnOfUnmatchedGpuActivity(
  { notes, options }: ImportContext,
  { samples, owners, orders, shares, site }: DcgmUtilisation,
  isUsed: Uint8Array,
  sessions: 'servers' | 'jobs',
): RecordedSite {
  let strays = 0;
  let otherGpus = 0;
  const busyAt = new Map<number, number>();
  for (const [owner, order] of orders.entries()) {
    const busy = order.filter(
      (i) => isUsed[i] === 0 && samples.value.data[i]! > options.rawThresholdPct,
    );
    for (const i of busy) {
      strays += shares[i]!;
      const step = Math.floor(samples.timeMs.data[i]! / site.intervalMs);
      busyAt.set(step, (busyAt.get(step) ?? 0) + shares[i]!);
      otherGpus = Math.max(otherGpus, busyAt.get(step)!);
    }
    if (busy.length > 0)
      notes.add(
        'work-of-others',
        `GPU use outside the ${sessions} of the log`,
        `"${owners[owner]}"`,
      );
  }
  notes.concerns('work-of-others', 'dropped', strays * site.intervalMs * 1_000);
  return { ...site, otherGpus: Math.ceil(otherGpus - 0.001) || 0 };
}

/** Reads the samples of one series. `full` is the metric's largest valid value. */
function readValues(
  { notes, options }: ImportContext,
  values: unknown,
  where: string,
  full: number,
  onSample: (timeMs: number, value: number) => void,
): void {
  if (!Array.isArray(values))
    throwInvalidField(`${where}.values`, values, 'the samples of query_range');
  const expected = `a time in seconds and a value from 0 to ${full}`;
  for (const [index, sample] of values.entries()) {
    const [seconds = -1, value = -1] = Array.isArray(sample) ? sample.map(Number) : [];
    if (seconds >= 0 && seconds < MAX_SECONDS && value >= 0 && value <= full) {
      onSample(Math.round(seconds * MS_PER_S), value);
      continue;
    }
    const place = `${where}.values[${index}]`;
    if (options.badRows !== 'drop') throwInvalidField(place, sample, expected);
    // Report the invalid sample as an import warning, not as an unreadable row. Unreadable rows
    // each count as one lost job, which would overstate the lost GPU-hours here.
    notes.add('samples-dropped', `left out: samples that are not ${expected}`, place);
  }
}

function checkResponse({ notes, options }: ImportContext, response: unknown, where: string): void {
  const quoted = (name: string): string =>
    JSON.stringify(memberAt(response, [name]) ?? '').slice(0, 200);
  if (memberAt(response, ['warnings', '0']) !== undefined)
    notes.add('query-warnings', `Prometheus warned: ${quoted('warnings')}`, where);
  if (memberAt(response, ['status']) !== 'error') return;
  const message = `Prometheus refused a query: ${quoted('error')}`;
  if (options.badRows !== 'drop')
    throw new NbosError(
      'file-corrupt',
      `${where}: ${message}`,
      'Fetch the metrics again, or go on without that period with --bad-rows drop.',
    );
  notes.add('query-failed', message, where);
}

/**
 * Returns, for each utilisation sample, the fraction of a GPU that the sample's pod holds. Pods
 * that share a device at the same time get equal parts, because under time slicing the DCGM
 * exporter reports the whole GPU's utilisation for each pod.
 */
function sharesOf(
  { notes }: ImportContext,
  samples: MetricSamples,
  orders: readonly Uint32Array[],
  devices: ReadonlyMap<number, Device>,
): Float64Array {
  const [time, gpu] = [samples.timeMs.data, samples.gpu.data];
  const shares = new Float64Array(samples.gpu.length).map((_, i) => devices.get(gpu[i]!)!.size);
  const owned = new Map<number, number[]>(Array.from(devices.keys(), (device) => [device, []]));
  for (const order of orders.slice(1)) for (const i of order) owned.get(gpu[i]!)!.push(i);
  const message =
    'samples of GPUs that several pods share: each pod is given an equal part of the use';
  for (const [device, { isIdentified, where }] of devices) {
    if (!isIdentified) continue;
    const sharers = new Map<number, number>();
    for (const i of owned.get(device)!) sharers.set(time[i]!, (sharers.get(time[i]!) ?? 0) + 1);
    for (const i of owned.get(device)!) {
      const count = sharers.get(time[i]!)!;
      shares[i]! /= count;
      if (count > 1) notes.add('gpu-shared', message, where);
    }
  }
  return shares;
}

/** A part of a pod name that KubeSpawner shortened and hashed. Only the hash identifies it. */
const HASHED_PART = /(?<=^jupyter-|--)[a-z0-9]+(?:-[a-z0-9]+)*(---[0-9a-f]{8})(?=--|$)/g;
const LAST_HASH = /---[0-9a-f]{8}$/;

function hashOf(name: string, second?: string): string {
  const hash = createHash('sha256').update(name);
  if (second !== undefined) hash.update(Buffer.of(0xff)).update(second);
  return `---${hash.digest('hex').slice(0, 8)}`;
}

function escaped(name: string): string {
  return name.replace(/[^a-z0-9]/gu, (letter) =>
    Array.from(Buffer.from(letter), (byte) => `-${byte.toString(16)}`).join(''),
  );
}

/**
 * Returns a function that finds a JupyterHub user's server in `owners`, the pod or user names of
 * the GPU metrics, and gives its index. Several pod names are tried, because KubeSpawner escapes
 * characters that are illegal in pod names. From version 7 on, KubeSpawner hashes the user's name
 * and the server's name instead: separately, or together if the result is too long.
 */
export function ownerFinder(
  owners: readonly string[],
): (user: string, server: string) => number | undefined {
  const numbers = new Map<string, number>();
  for (const [at, owner] of owners.entries()) {
    numbers.set(owner.replace(HASHED_PART, '$1'), at);
    numbers.set(LAST_HASH.exec(owner)?.[0] ?? owner, at);
  }
  const spellings = (name: string): string[] => [hashOf(name), name, escaped(name)];
  return (user, server) => {
    const endings = server === '' ? [''] : spellings(server).map((name) => `--${name}`);
    const pods = spellings(user).flatMap((name) => endings.map((end) => `jupyter-${name}${end}`));
    const keys = [hashOf(user, server), ...pods, user, ...(server === '' ? [hashOf(user)] : [])];
    return keys.map((key) => numbers.get(key)).find((number) => number !== undefined);
  };
}
