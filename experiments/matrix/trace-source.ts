import { createHash } from 'node:crypto';
import { createReadStream, existsSync, readdirSync, statSync } from 'node:fs';
import { join, relative } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import type { ImportOptions, TraceFormat } from '../../traces/formats/import-options.ts';
import { type LoadedTrace, loadTrace } from '../../traces/formats/load.ts';
import { findNotebooks, isNotebookName } from '../../traces/formats/notebooks/folder.ts';
import type { Trace } from '../../traces/native/trace.ts';
import {
  extendSessionEnds,
  resample,
  sample,
  scaleArrivals,
  scaleGaps,
  splitSessions,
} from '../../traces/native/trace-transforms.ts';
import {
  type SynthesisRequest,
  synthesize,
  synthesizeDemo,
} from '../../traces/synthesize/index.ts';
import type { OnProgress } from '../../util/files/input.ts';

/** Transformations that an experiment applies to a trace, in the order of these fields. */
export interface TraceChanges {
  readonly splitGapHours?: number | undefined;
  readonly splitOnGpuChange?: boolean | undefined;
  readonly endPadMin?: number | undefined;
  readonly gapScale?: number | undefined;
  /** factor by which sessions arrive faster; their run times and pauses stay */
  readonly arrivalRate?: number | undefined;
  readonly windowHours?: number | undefined;
  /** hours into the trace at which the window starts; random by default */
  readonly fromHours?: number | undefined;
  /** keep randomly chosen sessions until their peak of reserved GPUs would exceed this number */
  readonly peakGpus?: number | undefined;
  /**
   * Random seed for choosing the trace's time window and the sessions kept in it; default 1. If the
   * experiment sets `resample`, each run's own seed is used instead.
   */
  readonly windowSeed?: number | undefined;
}

/** An experiment's workload that is imported from a trace file or folder. */
export interface FileTrace extends TraceChanges {
  readonly path: string;
  readonly format?: TraceFormat | 'auto' | undefined;
  readonly import?: Partial<ImportOptions> | undefined;
}

/** An experiment's workload that is generated from a statistical profile. */
export interface SyntheticTraceSpec extends TraceChanges {
  readonly synthesize: Pick<SynthesisRequest, 'profile' | 'sessions' | 'hours' | 'runFactor'> & {
    readonly seed?: number | undefined;
  };
}

/** The synthetic demo workload: 17.5 hours, scaled to a cluster of `capacityGpus` GPUs. */
export interface DemoTrace extends TraceChanges {
  readonly demo: { readonly seed?: number | undefined; readonly capacityGpus?: number | undefined };
}

/** A workload that a script passes as a loaded `Trace`. Worker processes cannot use it. */
export interface InMemoryTraceSpec extends TraceChanges {
  readonly atHand: TraceInMemory;
}

/** Wraps a loaded trace, so that `JSON.stringify` writes only the trace's name and hash. */
export class TraceInMemory {
  readonly trace: Trace;

  constructor(trace: Trace) {
    this.trace = trace;
  }

  /** Serializes only the trace's name and hash, which identify it in cache keys and reports. */
  toJSON(): object {
    const { name, hash } = this.trace;
    return { name, hash };
  }
}

/**
 * Describes how to obtain an experiment's workload: a file, a generated trace or a loaded trace,
 * plus the transformations to apply.
 */
export type TraceSpec = FileTrace | SyntheticTraceSpec | DemoTrace | InMemoryTraceSpec;

/**
 * Builds the trace for one run. If `again` is false, every seed gets the same trace. Otherwise each
 * seed gets its own sessions: a different window if `spec` asks for a window, a new synthesis for a
 * synthetic trace, or else a bootstrap resample of the sessions.
 */
export async function buildTrace(spec: TraceSpec, seed: number, again: boolean): Promise<Trace> {
  const { windowHours, fromHours, peakGpus, windowSeed = 1 } = spec;
  if (windowHours !== undefined || peakGpus !== undefined) {
    return sample(await baseTrace(spec), {
      windowMs: windowHours === undefined ? undefined : Math.round(windowHours * HOUR_MS),
      fromMs: fromHours === undefined ? undefined : Math.round(fromHours * HOUR_MS),
      peakGpus,
      seed: again ? seed : windowSeed,
    });
  }
  if (('path' in spec || 'atHand' in spec) && again) return resample(await baseTrace(spec), seed);
  return baseTrace(spec, again ? seed : undefined);
}

const HOUR_MS = 3_600_000;
/** The trace cache has room for at least this many traces, however large they are. */
const MIN_KEPT = 2;
/** The trace cache holds at most this many traces: enough for the small traces of many seeds. */
const MAX_KEPT = 32;
/** The trace cache evicts its oldest traces once they have more cells than this in total. */
const MAX_KEPT_CELLS = 200_000;

/** Caches the latest traces, because an experiment runs each of them many times. */
class Recent<T> {
  readonly #entries = new Map<string, { readonly made: Promise<T>; cells: number }>();
  readonly #traceIn: (value: T) => Trace;

  constructor(traceIn: (value: T) => Trace) {
    this.#traceIn = traceIn;
  }

  get(key: string, make: () => Promise<T>): Promise<T> {
    const known = this.#entries.get(key);
    if (known !== undefined) return known.made;
    while (this.#isFull()) this.#entries.delete(this.#entries.keys().next().value!);
    const entry = { made: make(), cells: Number.POSITIVE_INFINITY };
    this.#entries.set(key, entry);
    entry.made.then(
      (value) => (entry.cells = this.#traceIn(value).cells.count),
      () => this.#entries.delete(key),
    );
    return entry.made;
  }

  #isFull(): boolean {
    const { size } = this.#entries;
    const cells = [...this.#entries.values()].reduce((sum, entry) => sum + entry.cells, 0);
    return size >= MIN_KEPT && (size >= MAX_KEPT || cells > MAX_KEPT_CELLS);
  }
}

const files = new Recent<LoadedTrace>(({ trace }) => trace);
const changedTraces = new Recent<Trace>((trace) => trace);

/**
 * The files that an import of `path` may read: the file itself, or a folder's own CSV and JSON
 * files and all notebooks below it.
 */
function inputsOf(path: string): string[] {
  if (!statSync(path).isDirectory()) return [path];
  const tables = readdirSync(path).filter((name) => /\.(csv|json)(\.gz)?$/.test(name));
  return [...tables.sort().map((name) => join(path, name)), ...findNotebooks(path).paths];
}

/**
 * Returns a fingerprint (inode, owner, size, modification time) of each file of a trace. It is part
 * of the cache key, so that an edited trace is loaded again.
 */
function stampOf(path: string): string {
  try {
    const found = inputsOf(path).map((file) => statSync(file));
    // Fingerprint only regular files. A pipe's modification time changes while it is in use, which
    // would cause a cache miss, and a pipe cannot be read a second time.
    return found
      .map((each) => each.isFile() && `${each.ino} ${each.uid} ${each.size} ${each.mtimeMs}`)
      .join();
  } catch {
    // Ignore a missing or unreadable path here: `loadTrace` reports that error afterwards.
    return '';
  }
}

function baseTrace(spec: TraceSpec, seed?: number): Promise<Trace> {
  const { windowHours, fromHours, peakGpus, windowSeed, ...rest } = spec;
  return changedTraces.get(
    canonicalJson([rest, seed, 'path' in spec && stampOf(spec.path)]),
    async () => {
      return changed(await source(spec, seed), spec);
    },
  );
}

/** Loads a trace file, cached across consecutive runs in this process. */
export function loadTraceFile(spec: FileTrace, onProgress?: OnProgress): Promise<LoadedTrace> {
  const { path, format = 'auto', import: options } = spec;
  return files.get(canonicalJson([path, format, options, stampOf(path)]), () =>
    loadTrace(path, { ...options, format, onProgress }),
  );
}

async function source(spec: TraceSpec, seed: number | undefined): Promise<Trace> {
  if ('atHand' in spec) return spec.atHand.trace;
  if ('path' in spec) return (await loadTraceFile(spec)).trace;
  if ('demo' in spec) return synthesizeDemo({ ...spec.demo, seed: seed ?? spec.demo.seed ?? 1 });
  return synthesize({ ...spec.synthesize, seed: seed ?? spec.synthesize.seed ?? 1 });
}

function changed(trace: Trace, spec: TraceSpec): Trace {
  const { splitGapHours, splitOnGpuChange, endPadMin = 0, gapScale, arrivalRate = 1 } = spec;
  // Pad first: splitting pads the ends that it creates, and those must not be padded twice.
  let result = endPadMin > 0 ? extendSessionEnds(trace, endPadMin * 60_000) : trace;
  if (splitGapHours !== undefined || splitOnGpuChange) {
    result = splitSessions(result, {
      ...(splitGapHours === undefined ? {} : { gapMs: splitGapHours * HOUR_MS }),
      onGpuChange: splitOnGpuChange ?? false,
      endPadMs: endPadMin * 60_000,
    });
  }
  if (gapScale !== undefined) result = scaleGaps(result, gapScale);
  return scaleArrivals(result, arrivalRate);
}

/** By path: the checksum of a trace file, and the file's `stampOf` when it was read. */
const identities = new Map<string, { stamp: string; content: Promise<string> }>();

/**
 * A text that identifies a trace: the file's checksum or the synthesis request, plus all changes.
 * With the same code, equal identities give equal traces, so results can be keyed without loading
 * the trace. Throws `file-not-found`.
 */
export async function traceIdentity(spec: TraceSpec): Promise<string> {
  if (!('path' in spec)) return canonicalJson(withoutLabel(spec));
  const { path, ...rest } = withoutLabel(spec) as FileTrace;
  const stamp = stampOf(path);
  if (identities.get(path)?.stamp !== stamp)
    identities.set(path, { stamp, content: contentHash(path) });
  const { content } = identities.get(path)!;
  const metrics = rest.import?.gpuMetrics ? await contentHash(rest.import.gpuMetrics) : undefined;
  const nodes = rest.import?.nodes ? await contentHash(rest.import.nodes) : undefined;
  return canonicalJson({ content: await content, metrics, nodes, ...rest });
}

function withoutLabel(spec: TraceSpec): TraceSpec {
  const { label, ...rest } = spec as TraceSpec & { label?: string };
  return rest;
}

/** SHA-256 of a file, or of the names and contents of a folder's files (see `inputsOf`). */
async function contentHash(path: string): Promise<string> {
  if (!existsSync(path))
    throw new NbosError('file-not-found', `${path}: no such trace`, 'Check the path.');
  const hash = createHash('sha256');
  if (!statSync(path).isDirectory()) {
    await addFile(hash, path);
    return hash.digest('hex');
  }
  const owners: number[] = [];
  for (const file of inputsOf(path)) {
    hash.update(`${relative(path, file)}\0`);
    if (!isNotebookName(file)) {
      await addFile(hash, file);
      continue;
    }
    // The importer tells users apart by the owners of their notebooks, and reports a file that
    // cannot be read.
    const { uid } = statSync(file);
    if (!owners.includes(uid)) owners.push(uid);
    hash.update(`${owners.indexOf(uid)}\0`);
    await addFile(hash, file).catch(() => hash.update('unreadable'));
  }
  return hash.digest('hex');
}

async function addFile(hash: ReturnType<typeof createHash>, path: string): Promise<void> {
  for await (const chunk of createReadStream(path)) hash.update(chunk as Buffer);
}

/** JSON with the members of every object in alphabetical order, undefined ones left out. */
export function canonicalJson(value: unknown): string {
  return JSON.stringify(value, (_, inner: unknown) => {
    if (typeof inner !== 'object' || inner === null || Array.isArray(inner)) return inner;
    return Object.fromEntries(Object.entries(inner).sort(([a], [b]) => (a < b ? -1 : 1)));
  });
}
