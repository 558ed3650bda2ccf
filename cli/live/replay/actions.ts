import { setMaxListeners } from 'node:events';
import { existsSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { formatDuration } from '../../../core/config/duration.ts';
import type { HostType } from '../../../core/config/options.ts';
import { NbosError } from '../../../core/errors.ts';
import { AdminClient } from '../../../live/client/admin-client.ts';
import { type KernelListener, RemoteKernel } from '../../../live/client/remote-kernel.ts';
import { WorkloadClock } from '../../../live/client/replay/clock.ts';
import {
  assertSessionsFitHost,
  buildReplaySessions,
  planTensorSizes,
} from '../../../live/client/replay/plan.ts';
import { ReplayProgress } from '../../../live/client/replay/progress.ts';
import { ProgressReporter } from '../../../live/client/replay/progress-reporter.ts';
import type { ReplayResultsWriter } from '../../../live/client/replay/replay-results.ts';
import { playSession, type ReplaySession } from '../../../live/client/replay/session-player.ts';
import { findGatewayAddress, normalizeGatewayUrl } from '../../../live/client/running-systems.ts';
import type {
  CellOutcomeCounts,
  ReplayProgressReport,
  SimulationComparison,
} from '../../../live/protocol/api/workload-types.ts';
import type { Trace } from '../../../traces/native/trace.ts';
import { sample } from '../../../traces/native/trace-transforms.ts';
import { RUN_FILE } from '../../../traces/runs/run-folder.ts';
import { interruptController } from '../../../util/async/ctrl-c-controller.ts';
import {
  getNumber,
  getString,
  isFlagSet,
  type ParsedArguments,
  printNote,
  printResult,
  requireString,
} from '../../arguments.ts';
import { startProgressBar } from '../../text/progress.ts';
import { loadTraceWithProgress, printImportNotes } from '../../trace/actions.ts';
import { importOptionsFromFlags, samplingOptionsFromFlags } from '../../trace/flags.ts';
import { compareWithSimulation, simulateGpuUsage } from './simulated-usage.ts';

/**
 * Timeout for a replayed cell's reply, on top of the cell's run time in the trace. The timeout is
 * long because the cell may have to wait for GPUs.
 */
const REPLY_TIMEOUT_MS = 600_000;

/** The state of a trace replay that is running against a live system. */
interface Played {
  readonly trace: Trace;
  readonly sessions: readonly ReplaySession[];
  readonly client: AdminClient;
  readonly clock: WorkloadClock;
  readonly progress: ReplayProgress;
  readonly reporter: ProgressReporter;
  /** aborted, with an NbosError as the reason, when the workload is stopped early */
  readonly stop: AbortController;
  /** Prints a warning once, and adds it to `warnings`. */
  readonly warn: (text: string) => void;
  readonly warnings: ReadonlySet<string>;
}

/**
 * `nbos replay`: plays a trace against a running system, then writes reports. The gateway lists the
 * replay as a workload, which can be paused, resumed, stopped and sped up.
 */
export async function replayTrace(
  given: ParsedArguments,
  writeRun: ReplayResultsWriter,
): Promise<void> {
  const out = requireString(given, 'out');
  refuseFinished(out, isFlagSet(given, 'replace'));
  const client = adminClientFromFlags(given);
  const status = await client.status();
  const gpusPerHost = Math.max(0, ...status.hosts.map(({ gpus }) => gpus));
  const trace = await loadedTrace(given, gpusPerHost);
  const max = getNumber(given, 'most-sessions') ?? Number.POSITIVE_INFINITY;
  const sizesMb = status.hosts.flatMap(({ gpuMemory = [] }) => gpuMemory.map((gpu) => gpu.totalMb));
  const modelGb = getNumber(given, 'model-gb');
  const memory = planTensorSizes(trace, max, Math.max(0, ...sizesMb), modelGb && 1000 * modelGb);
  const sessions = buildReplaySessions(trace, max, memory.tensorsMb);
  assertSessionsFitHost(sessions, gpusPerHost);
  const clock = new WorkloadClock(speedOf(given));
  const progress = new ReplayProgress(sessions, trace.endMs, clock);
  const warnings = new Set<string>();
  const warn = (text: string): void => {
    if (!warnings.has(text)) printNote(given, `warning: ${text}`);
    warnings.add(text);
    progress.note(text);
  };
  memory.warnings.forEach(warn);
  const stop = new AbortController();
  const onStop = (error: NbosError): void => stop.abort(error);
  const name = getString(given, 'as') ?? nameFrom(out);
  const about = { client, name, trace: trace.name, clock, progress, onStop };
  const reporter = new ProgressReporter(about);
  const played: Played = {
    trace,
    sessions,
    client,
    clock,
    progress,
    reporter,
    stop,
    warn,
    warnings,
  };
  const orders = await reporter.register();
  let outcome: ReplayProgressReport['outcome'];
  try {
    if (sessions.length === trace.sessions.count && orders.system !== undefined)
      progress.simulated = await simulateGpuUsage(
        trace,
        memory.tensorsMb,
        { ...orders.system, hosts: status.hosts },
        progress.endMs,
      );
    reporter.follow(orders);
    outcome = {
      state: 'done',
      reason: '',
      comparison: await playAndWrite(given, played, writeRun),
    };
  } catch (error) {
    const { code, message } = error as NbosError;
    outcome = { state: code === 'interrupted' ? 'stopped' : 'failed', reason: message };
    throw error;
  } finally {
    await reporter.end(outcome);
  }
}

async function playAndWrite(
  given: ParsedArguments,
  played: Played,
  writeRun: ReplayResultsWriter,
): Promise<SimulationComparison | undefined> {
  const { trace, sessions, client, clock, stop } = played;
  const out = requireString(given, 'out');
  const began = Date.now();
  const started = performance.now();
  const counts = await play(given, played);
  const seconds = (performance.now() - started) / 1000;
  const source = {
    path: resolve(requireString(given, 'trace')),
    import: importOptionsFromFlags(given),
  };
  const speeds = { speed: speedOf(given), rates: clock.changes };
  const write = async (folder: string): ReturnType<ReplayResultsWriter> =>
    writeRun({
      folder,
      replace: isFlagSet(given, 'replace'),
      journal: journalPartsSince(await client.journal(), began),
      name: trace.name,
      warnings: [...played.warnings],
      kernels: played.progress.kernels,
      provenance: {
        source: { ...source, ...speeds, sessions: sessions.length, traceHash: trace.hash },
        replay: { ...counts, seconds, modelGb: getNumber(given, 'model-gb') },
      },
    });
  if (stop.signal.aborted) {
    // Write beside the output folder, so that the same command can be run again without --replace.
    const partial = `${resolve(out)}-partial`;
    played.warn('the replay was stopped before the end of the trace');
    const hint = await write(partial).then(
      () => `Reports of the part that ran are in ${partial}.`,
      ({ message }) => `Nothing was written: ${message}.`,
    );
    throw new NbosError('interrupted', 'the replay was stopped and its sessions closed', hint);
  }
  const { summary, warnings } = await write(out);
  warnings.forEach(played.warn);
  const compared = isFlagSet(given, 'compare')
    ? await compareWithSimulation(out, warnings)
    : undefined;
  printResult(
    given,
    `${sessions.length} sessions in ${formatDuration(seconds * 1000)}: ${counts.ok} cells ok, ` +
      `${counts.error} failed, ${counts.lost} without a reply\n` +
      `reports in ${out}; ${compared?.words ?? `nbos fidelity ${out} compares them with the simulator`}`,
    { out: resolve(out), ...counts, seconds, summary, warnings },
  );
  return compared;
}

/**
 * The replay speed, by default 60 times real time. The default is not declared in yargs, because
 * `nbos replay speed NAME` must be able to tell that --speed is missing.
 */
function speedOf(given: ParsedArguments): number {
  return getNumber(given, 'speed') ?? 60;
}

/** Derives a replay's default name from the last part of its output folder's path. */
function nameFrom(out: string): string {
  return basename(resolve(out))
    .replace(/[^\w.-]/g, '-')
    .replace(/^[^A-Za-z0-9]/, 'x')
    .slice(0, 64);
}

/**
 * Drops the parts of the gateway's journal that ended before the replay `began` (ms since the
 * epoch). Activity under earlier gateway processes does not belong to the replay.
 */
export function journalPartsSince(journal: string, began: number): string {
  const lines = journal.split('\n');
  const first = lines.findLastIndex((line) => {
    if (!line.startsWith('{"t":"start"')) return false;
    const { epochMs } = JSON.parse(line) as { epochMs: number };
    return epochMs <= began;
  });
  return lines.slice(Math.max(0, first)).join('\n');
}

function refuseFinished(out: string, replace: boolean): void {
  if (replace || !existsSync(join(out, RUN_FILE))) return;
  throw new NbosError(
    'file-exists',
    `${out} holds a finished run`,
    'Name another folder, or add --replace.',
  );
}

export function adminClientFromFlags(given: ParsedArguments): AdminClient {
  const url = getString(given, 'gateway');
  const env =
    url === undefined
      ? process.env
      : { ...process.env, NBOS_URL: normalizeGatewayUrl(url, '--gateway') };
  return new AdminClient(findGatewayAddress(env));
}

async function loadedTrace(given: ParsedArguments, gpus: number): Promise<Trace> {
  const path = requireString(given, 'trace');
  if (isFlagSet(given, 'partitions') || getString(given, 'estimates') === 'limits')
    throw new NbosError(
      'usage',
      '--partitions and --estimates limits apply only to simulations',
      'Leave them out, or use nbos simulate.',
    );
  // Pass the host size to the trace importer only if --oversize says how to handle sessions that
  // are too large for a host. Otherwise such sessions are rejected later, after --window and
  // --most-sessions have had the chance to exclude them.
  const isFitted = ['drop', 'clip', 'spread'].includes(getString(given, 'oversize') ?? '');
  const hosts = !isFitted ? {} : { hostTypes: [hostOf(gpus)] };
  const request = { ...importOptionsFromFlags(given), ...hosts };
  const { trace, notes } = await loadTraceWithProgress(given, path, request);
  printImportNotes(given, notes);
  const window = samplingOptionsFromFlags(given, 1);
  const isCut = window.windowMs !== undefined || window.peakGpus !== undefined;
  return isCut ? sample(trace, window) : trace;
}

/** A host type that limits only GPUs, as live systems do. */
function hostOf(gpus: number): HostType {
  const max = Number.MAX_SAFE_INTEGER;
  const unlimited = { cpuMillis: max, memoryMb: max, vramMb: max, maxHosts: 1 };
  return { ...unlimited, name: '', gpus, gpuType: '', speed: 1, pricePerHour: 0 };
}

async function play(given: ParsedArguments, played: Played): Promise<CellOutcomeCounts> {
  const { client, clock, progress, reporter, stop } = played;
  const { cells } = progress;
  const bar = startProgressBar('replaying', { unit: 'cells', quiet: isFlagSet(given, 'quiet') });
  const limitMs = getNumber(given, 'limit');
  const end = new AbortController();
  const signal = AbortSignal.any([end.signal, stop.signal]);
  const interrupt = (): void => stop.abort();
  interruptController.signal.addEventListener('abort', interrupt);
  const limit = limitMs === undefined ? undefined : setTimeout(() => end.abort(), limitMs);
  // Lift Node's listener limit, because every replayed session listens to this abort signal.
  setMaxListeners(0, signal);
  let unopened = played.sessions.filter(({ openAtMs }) => openAtMs === 0).length;
  if (unopened === 0) clock.start();
  const player = {
    signal,
    clock,
    replyTimeoutMs: REPLY_TIMEOUT_MS,
    open: async (session: ReplaySession, listener: KernelListener) => {
      const path = `replay/${reporter.name}/${session.id}.ipynb`;
      const env = {
        KERNEL_GPUS: String(session.gpus),
        KERNEL_REPLAYED_USER: session.user,
        JPY_SESSION_NAME: path,
      };
      try {
        const kernel = await RemoteKernel.create(client, { env, path, ...listener });
        progress.opened(session, kernel.id);
        return kernel;
      } finally {
        if (session.openAtMs === 0 && --unopened === 0) clock.start();
      }
    },
    onState: progress.change.bind(progress),
    onCell: (outcome: keyof CellOutcomeCounts, session: ReplaySession) => {
      progress.cellEnded(session, outcome);
      bar.update(cells.ok + cells.error + cells.lost, cells.total);
    },
    onWarning: played.warn,
    onNote: (text: string) => {
      printNote(given, `note: ${text}`);
      progress.note(text);
    },
  };
  try {
    await Promise.all(played.sessions.map((session) => playSession(session, player)));
  } finally {
    clearTimeout(limit);
    interruptController.signal.removeEventListener('abort', interrupt);
    bar.end();
  }
  const { ok, error, lost } = cells;
  return { ok, error, lost };
}
