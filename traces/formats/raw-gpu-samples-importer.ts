import { existsSync } from 'node:fs';
import { NbosError } from '../../core/errors.ts';
import { combineFileProgress } from '../../util/files/input.ts';
import { tablePath } from '../native/header.ts';
import { NameInterner } from '../native/interning.ts';
import { TraceBuilder } from '../native/trace-builder.ts';
import { readTable } from '../tables/table.ts';
import type { TableRow } from '../tables/table-row.ts';
import { addTableWarnings, MS_PER_S } from './gpu-and-time-fields.ts';
import type { ImportOptions } from './import-options.ts';
import type { ImportContext, Importer, ImportResult } from './importer.ts';
import { addSampledSession, MetricSamples, samplingIntervalMs } from './sampled-sessions.ts';

const GPU_FILE = 'gpu.csv';
const CPU_FILE = 'cpu.csv';
const MEMORY_FILE = 'memory.csv';
const MAX_NAMES = 0xffff;
/** Largest accepted timestamp in seconds. A larger one is probably in ms, and is rejected. */
const MAX_SECONDS = 1e11;
const MAX_VALUE = 1e18;

/**
 * Imports pods' utilisation samples, as exported by a monitoring system. A session ends after a
 * long gap in both GPU and CPU samples. The CPU and memory values have no unit, so each session
 * instead requests the default CPU and memory for its number of GPUs.
 */
async function read(context: ImportContext): Promise<ImportResult> {
  const { options, notes, path, faults } = context;
  const files = [GPU_FILE, CPU_FILE, MEMORY_FILE].map((name) => tablePath(path, name));
  const progress = combineFileProgress(files, context.onProgress);
  const [gpuPath, cpuPath, memoryPath] = files as [string, string, string];
  const pods = new NameInterner('pods', 0xffffffff);
  const gpus = new NameInterner('GPU names', MAX_NAMES);
  const gpuSamples = new MetricSamples();
  const gpuTable = await readTable(
    gpuPath,
    { required: ['timestamp', 'exported_pod', 'gpu', 'value'], optional: ['vram'] },
    (row) => {
      readPod(row, pods, gpuSamples);
      if (row.isEmpty(2)) row.fail(2, 'a GPU');
      gpuSamples.gpu.push(gpus.numberOf(row.text(2)));
      gpuSamples.value.push(row.number(3, 0, 100));
    },
    { onProgress: progress(gpuPath), faults },
  );
  addTableWarnings(gpuTable, notes, gpuPath);
  const cpuSamples = new MetricSamples();
  for (const file of [cpuPath, memoryPath]) {
    if (!existsSync(file)) {
      notes.add('samples-missing', 'files that are not there: sessions may be cut too early', file);
      continue;
    }
    const samples = file === cpuPath ? cpuSamples : new MetricSamples();
    await readTable(
      file,
      { required: ['timestamp', 'pod', 'value'] },
      (row) => {
        row.number(2, 0, MAX_VALUE);
        readPod(row, pods, samples);
        samples.gpu.push(0);
      },
      { onProgress: progress(file), faults },
    );
  }
  notes.add('values-ignored', 'CPU, memory and VRAM values: claims follow from the GPUs', path);
  const builder = new TraceBuilder();
  const gpuOrders = gpuSamples.byPod(pods.names.length);
  const cpuOrders = cpuSamples.byPod(pods.names.length);
  const intervalMs = samplingIntervalMs(context, gpuSamples, gpuOrders);
  for (let pod = 1; pod < pods.names.length; pod++) {
    const name = pods.names[pod]!;
    refuseTwice(gpuSamples, gpuOrders[pod]!, `${gpuPath}: pod "${name}"`);
    refuseTwice(cpuSamples, cpuOrders[pod]!, `${cpuPath}: pod "${name}"`);
    const gpu = gpuOrders[pod]!;
    const cpu = cpuOrders[pod]!;
    addPod(builder, options, { name, intervalMs, gpuSamples, cpuSamples, gpu, cpu });
  }
  const { name, source, licence } = context;
  return { trace: builder.build({ name, source, licence, rebase: true }) };
}

function readPod(row: TableRow, pods: NameInterner, samples: MetricSamples): void {
  const dated = row.instant(0);
  const ms = dated >= 0 ? dated : Math.round(row.number(0, 0, MAX_SECONDS) * MS_PER_S);
  if (row.isEmpty(1)) row.fail(1, 'a pod');
  samples.timeMs.push(ms);
  samples.pod.push(pods.numberOf(row.text(1)));
}

function refuseTwice(samples: MetricSamples, order: Uint32Array, where: string): void {
  const { timeMs, gpu } = samples;
  for (let i = 1; i < order.length; i++) {
    const a = order[i - 1]!;
    const b = order[i]!;
    if (timeMs.data[a] === timeMs.data[b] && gpu.data[a] === gpu.data[b])
      throw new NbosError(
        'trace-duplicate',
        `${where} has two samples at ${timeMs.data[b]! / MS_PER_S} s`,
        'Remove repeated samples.',
      );
  }
}

interface Pod {
  readonly name: string;
  readonly intervalMs: number;
  readonly gpuSamples: MetricSamples;
  readonly cpuSamples: MetricSamples;
  readonly gpu: Uint32Array;
  readonly cpu: Uint32Array;
}

/** Walks a pod's GPU and CPU samples in time order, and splits them into sessions at long gaps. */
function addPod(builder: TraceBuilder, options: ImportOptions, pod: Pod): void {
  const { intervalMs, gpu, cpu } = pod;
  // The gap in ms that can end a session. If n samples are missing, the next arrives n + 1
  // intervals later; the threshold is half an interval less, to allow for jitter.
  const gpuReach = (options.rawGpuMissing + 0.5) * intervalMs;
  const cpuReach = (options.rawCpuMissing + 0.5) * intervalMs;
  let g = 0;
  let c = 0;
  let startMs = -1;
  let lastMs = -1;
  let aliveUntil = -1;
  let firstGpu = 0;
  let sessions = 0;
  const close = (): void => {
    const id = sessions === 0 ? pod.name : `${pod.name}.${sessions + 1}`;
    const sampled = { samples: pod.gpuSamples, own: gpu.subarray(firstGpu, g), intervalMs };
    const endMs = lastMs + Math.round(intervalMs);
    addSampledSession(builder, options, sampled, { id, startMs, endMs });
    sessions++;
  };
  while (g < gpu.length || c < cpu.length) {
    const gpuMs = g < gpu.length ? pod.gpuSamples.timeMs.data[gpu[g]!]! : Number.POSITIVE_INFINITY;
    const cpuMs = c < cpu.length ? pod.cpuSamples.timeMs.data[cpu[c]!]! : Number.POSITIVE_INFINITY;
    const now = Math.min(gpuMs, cpuMs);
    if (startMs < 0 || now >= aliveUntil) {
      if (startMs >= 0) close();
      startMs = now;
      firstGpu = g;
      aliveUntil = now;
    }
    const fromGpu = gpuMs <= cpuMs;
    aliveUntil = Math.max(aliveUntil, now + (fromGpu ? gpuReach : cpuReach));
    lastMs = now;
    if (fromGpu) g++;
    else c++;
  }
  if (startMs >= 0) close();
}

/** The importer for a folder of GPU, CPU and memory utilisation samples. */
export const rawSamplesImporter: Importer = {
  format: 'raw',
  title: 'a folder of utilisation samples: gpu.csv, cpu.csv, memory.csv',
  markerFile: GPU_FILE,
  read,
};
