import { hashFourIntegers } from '../../core/hash.ts';
import {
  defaultResourcesForGpus,
  type ResourceVector,
  resourceVector,
} from '../../core/state/resources.ts';
import { type CellInput, TraceBuilder } from '../native/trace-builder.ts';
import { streamJsonArray } from '../tables/json-stream.ts';
import { RowError } from '../tables/row-errors.ts';
import { gpuMillisOf, throwInvalidField } from './gpu-and-time-fields.ts';
import type { ImportContext, Importer, ImportResult } from './importer.ts';

const TICK_MS = 60_000;
const MB_PER_GB = 1_000;
const ANY_GPU = 'ANY_GPU';
const SAMPLE_STREAM = 0x73616d70;
const MAX_TICKS = 1e9;
const MAX = 1e12;

type Json = Record<string, unknown>;

/**
 * Imports NotebookOS' workload JSON, with top-level keys in snake_case or camelCase. The file
 * counts time in ticks of 60 s. Each entry of `trainings` becomes a cell, with one GPU for each
 * entry of its `gpu_utilizations`.
 */
async function read(context: ImportContext): Promise<ImportResult> {
  const { options, notes, path } = context;
  let fraction = 1;
  if (options.sample) {
    // Read the fraction of sessions to keep in a pass of its own, because that setting may come
    // after the sessions in the file.
    fraction = fractionOf(await streamJsonArray(path, 'sessions', () => {}), path);
  }
  const builder = new TraceBuilder();
  const settings = await streamJsonArray(
    path,
    'sessions',
    (session, position) => {
      const where = `${path}: sessions[${position}]`;
      if (hashFourIntegers(options.seed, SAMPLE_STREAM, position, 0) >= fraction * 2 ** 32) {
        notes.add('session-not-sampled', 'dropped: sessions outside the sample', where);
        return;
      }
      context.faults.attempt(() => addSession(builder, context, session, where));
    },
    context.onProgress,
  );
  const asked = fractionOf(settings, path);
  if (asked !== 1 && !options.sample)
    notes.add(
      'sample-not-applied',
      `the file asks for a fraction of ${asked} of its sessions; all are kept (--sample applies it)`,
      path,
    );
  const factor = settings['timescale_adjustment_factor'] ?? settings['timescaleAdjustmentFactor'];
  if (factor !== undefined)
    notes.add(
      'timescale-ignored',
      `timescale adjustment factor ${JSON.stringify(factor)}: matters to live replay only`,
      path,
    );
  if (settings['remote_storage_definition'] ?? settings['remoteStorageDefinition'])
    notes.add(
      'storage-ignored',
      'the remote storage definition is not part of a trace: set the latency options instead',
      path,
    );
  const title = settings['workloadTitle'] ?? settings['name'];
  const name = typeof title === 'string' && title !== '' ? title : context.name;
  const seed = settings['workloadSeed'] ?? settings['seed'];
  const { source, licence } = context;
  const trace = builder.build({ name, source, licence, rebase: true });
  return { trace, seed: typeof seed === 'number' ? seed : undefined };
}

function fractionOf(settings: Json, path: string): number {
  const name =
    'sessions_sample_percentage' in settings
      ? 'sessions_sample_percentage'
      : 'sessionsSamplePercentage';
  const value = settings[name] ?? 1;
  // A sampling fraction of 0 means "not set", so keep all sessions.
  if (value === 0) return 1;
  if (typeof value !== 'number' || !(value > 0 && value <= 1))
    throwInvalidField(`${path}: ${name}`, value, 'a fraction above 0 and at most 1');
  return value;
}

function addSession(
  builder: TraceBuilder,
  context: ImportContext,
  session: Json,
  where: string,
): void {
  const id = session['id'];
  if (typeof id !== 'string' || id === '') throwInvalidField(`${where}.id`, id, 'a name');
  if (builder.sessionOf(id) !== undefined)
    throw new RowError('trace-duplicate', where, `session "${id}" exists twice`, 'exists twice');
  const startMs = ticks(session, 'start_tick', where);
  const endMs = ticks(session, 'stop_tick', where);
  if (endMs < startMs)
    throw new RowError('trace-order', `${where}.stop_tick`, 'the session stops before it starts');
  const request = session['max_resource_request'] as Json | undefined;
  const gpuType = request?.['gpu_type'];
  const shape =
    request === undefined
      ? undefined
      : shapeOf(
          request,
          gpuMillisOf(
            quantity(request, 'gpus', `${where}.max_resource_request`, 0),
            context.notes,
            () => `${where}.max_resource_request.gpus`,
          ),
          `${where}.max_resource_request`,
        );
  const trainings = session['trainings'] ?? [];
  if (!Array.isArray(trainings)) throwInvalidField(`${where}.trainings`, trainings, 'a list');
  let previous = startMs;
  const cells = trainings.map((training: Json, i) => {
    const place = `${where}.trainings[${i}]`;
    if (typeof training !== 'object' || training === null)
      throwInvalidField(place, training, 'an object');
    const submitMs = ticks(training, 'start_tick', place);
    if (submitMs < previous || submitMs > endMs) {
      const fault =
        submitMs > endMs ? 'is after the session stops' : 'is before what stands ahead of it';
      const what = `tick ${submitMs / TICK_MS} ${fault}`;
      throw new RowError('trace-order', `${place}.start_tick`, what, fault);
    }
    previous = submitMs;
    return cellOf(context, { session, training, place, submitMs });
  });
  // Add the session only after all of it has been validated.
  const handle = builder.addSession({
    id,
    startMs,
    endMs,
    ...(shape ? { shape } : {}),
    gpuType: typeof gpuType === 'string' && gpuType !== ANY_GPU ? gpuType : '',
  });
  for (const cell of cells) builder.addCell({ session: handle, ...cell });
}

interface Training {
  readonly session: Json;
  readonly training: Json;
  readonly place: string;
  readonly submitMs: number;
}

function cellOf(context: ImportContext, t: Training): Omit<CellInput, 'session'> {
  const { training, place } = t;
  const durationMs = ticks(training, 'duration_in_ticks', place);
  const utilizations = training['gpu_utilizations'];
  if (!Array.isArray(utilizations))
    throwInvalidField(
      `${place}.gpu_utilizations`,
      utilizations,
      'a list with an entry for each GPU',
    );
  const gpus = utilizations.length;
  const stated = training['gpus'];
  if (stated !== undefined && stated !== gpus)
    context.notes.add(
      'gpu-count-differs',
      'trainings whose "gpus" differs from the length of gpu_utilizations, which counts',
      `${place}.gpus`,
    );
  let sum = 0;
  utilizations.forEach((entry: Json, i) => {
    const at = `${place}.gpu_utilizations[${i}]`;
    sum += quantity(entry ?? {}, 'utilization', at, undefined, 100);
  });
  const model = t.session['assigned_model'];
  const dataset = t.session['assigned_dataset'];
  return {
    submitMs: t.submitMs,
    durationMs,
    shape: shapeOf(training, gpus * 1_000, place),
    ...(gpus > 0 ? { utilizationPct: Math.round(sum / gpus) } : {}),
    ...(typeof model === 'string' ? { model } : {}),
    ...(typeof dataset === 'string' ? { dataset } : {}),
  };
}

function shapeOf(request: Json, gpuMillis: number, where: string): ResourceVector {
  const share = defaultResourcesForGpus(gpuMillis);
  return resourceVector(
    Math.ceil(quantity(request, 'cpus', where, share.cpuMillis)),
    Math.ceil(quantity(request, 'memory', where, share.memoryMb)),
    gpuMillis,
    Math.ceil(quantity(request, 'vram', where, share.vramMb / MB_PER_GB) * MB_PER_GB),
  );
}

function ticks(holder: Json, name: string, where: string): number {
  return Math.round(quantity(holder, name, where, undefined, MAX_TICKS) * TICK_MS);
}

/** Reads a numeric field in 0 … `most`. `missing` is its default. */
function quantity(holder: Json, name: string, where: string, missing?: number, max = MAX): number {
  const value = holder[name] ?? missing;
  if (typeof value !== 'number' || !(value >= 0 && value <= max))
    throwInvalidField(
      `${where}.${name}`,
      value,
      max === MAX ? 'a number of at least 0' : `a number from 0 to ${max}`,
    );
  return value;
}

/** The importer for NotebookOS' workload JSON, which lists sessions and their trainings. */
export const templateImporter: Importer = {
  format: 'template',
  title: "NotebookOS' workload JSON, both dialects",
  recognizes: ({ text, headers }) =>
    text.trimStart().startsWith('{') || headers[0]?.list === 'sessions',
  read,
};
