import { readSync, writeSync } from 'node:fs';
import { NbosError } from '../../core/errors.ts';
import type {
  CellOutcome,
  ClusterView,
  GpuChoice,
  GpuOffer,
  HostView,
  Place,
  Policy,
} from '../../core/policies/policy.ts';
import { markIfPolicyReadsFuture } from '../../sim/future-reading-policies.ts';
import { buildRunConfig, resolvePolicy } from '../../sim/policy-file.ts';
import { isValidGpuChoiceResult, isValidPlaceResult } from '../../sim/policy-guard.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import { type ParsedArguments, requireString } from '../arguments.ts';
import { configLayersFromFlags } from '../simulation-flags.ts';
import { printImportNotes } from '../trace/actions.ts';
import { clusterOptionsForTrace } from '../trace/recorded-cluster.ts';
import { loadTraceFromSpec, traceSpecFromFlags } from '../trace/trace-spec.ts';

const MAX_WAITING = 100;
const MAX_ANSWER_BYTES = 4096;
const ANSWERS =
  'Answer each step with one line: {"host":0}, {"host":0,"gpus":[1]}, "wait" or null.';
const GPU_ANSWERS = 'Answer each step with one line: {"host":0,"gpu":1}, "wait" or null.';

/** `nbos step`: a simulation in which another program places the cells, through JSON lines. */
export async function runStepCommand(given: ParsedArguments): Promise<void> {
  // Let Ctrl-C and SIGTERM kill the process at once. Our handlers could not run during the blocking
  // reads of stdin, and this command has no files to clean up.
  for (const signal of ['SIGINT', 'SIGTERM']) process.removeAllListeners(signal);
  const layers = await configLayersFromFlags(given);
  const source = traceSpecFromFlags(given, requireString(given, 'trace'));
  const loaded = await loadTraceFromSpec(given, source);
  const { trace, notes } = loaded;
  const options = clusterOptionsForTrace(loaded, layers);
  printImportNotes(given, notes);
  const { policy: base } = await resolvePolicy(requireString(given, 'policy'), options);
  const sharesGpus = base.container === 'session';
  if (sharesGpus && buildRunConfig(base, options).gpuSharing !== 'managed')
    throw new NbosError(
      'usage',
      `--policy: ${base.name} places kernels, not cells`,
      'Choose a policy such as shared, batch-fcfs or lcp.',
    );
  const completed: CellOutcome[] = [];
  const input = inputLines();
  let step = 0;
  const ask = (type: string, question: object, view: ClusterView): string | undefined => {
    const { nowMs, hosts, running, waiting } = view;
    send({
      type,
      step: ++step,
      nowMs,
      ...question,
      hosts,
      running,
      waiting: waiting.slice(0, MAX_WAITING),
      waitingCount: waiting.length,
      completed: completed.splice(0),
    });
    return input.next().value;
  };
  const place: Policy['place'] = (offered, cell, view) => {
    const line = ask('place', { cell, offered: offered.map(({ id }) => id) }, view);
    const answer = parseAnswer(line, step, isValidPlaceResult, ANSWERS);
    if (typeof answer === 'object') checkPlace(answer, offered, cell.gpuMillis, step);
    return answer;
  };
  const gpu: Policy['gpu'] = (offers, cell, view, state) => {
    const answer = parseAnswer(
      ask('gpu', { cell, offers }, view),
      step,
      isValidGpuChoiceResult,
      GPU_ANSWERS,
    );
    checkGpu(answer, offers, step);
    return answer ?? base.gpu?.(offers, cell, view, state);
  };
  const policy: Policy = {
    ...base,
    ...(sharesGpus ? { gpu } : { place }),
    onCell(cell, state, own) {
      completed.push(cell);
      base.onCell?.(cell, state, own);
    },
  };
  const config = buildRunConfig(policy, options);
  const result = await simulateToFolder({
    trace,
    policy: markIfPolicyReadsFuture(policy, base),
    config,
  });
  printImportNotes(given, result.notes);
  send({ type: 'done', completed, summary: result.summary, warnings: result.warnings });
}

function parseAnswer<Answer>(
  line: string | undefined,
  step: number,
  isValid: (value: unknown) => value is Answer,
  hint: string,
): Answer {
  try {
    const answer: unknown = JSON.parse(line ?? '') ?? undefined;
    if (isValid(answer)) return answer;
  } catch {
    // Invalid JSON is reported like any other invalid answer.
  }
  const found = line === undefined ? 'the end of the input' : `'${line.slice(0, 80)}'`;
  throw new NbosError('policy-failed', `step ${step}: found ${found}`, hint);
}

function checkGpu(answer: GpuChoice, offers: readonly GpuOffer[], step: number): void {
  if (typeof answer !== 'object') return;
  if (offers.some(({ host, gpu }) => host === answer.host && gpu === answer.gpu)) return;
  const valid = offers.map(({ host, gpu }) => JSON.stringify({ host, gpu }));
  throw new NbosError(
    'policy-failed',
    `step ${step}: the answer names GPU ${answer.gpu} of host ${answer.host}, which was not offered`,
    `Answer with ${valid.join(', ')}, "wait" or null.`,
  );
}

/**
 * Validates the host and GPUs that the external program chose. The scheduler would reject a bad
 * choice too, but its error would blame the policy given with --policy.
 */
function checkPlace(
  { host, gpus }: Place,
  offered: readonly HostView[],
  gpuMillis: number,
  step: number,
): void {
  const free = offered.find(({ id }) => id === host)?.freeGpuMillis;
  if (free === undefined)
    throw new NbosError(
      'policy-failed',
      `step ${step}: the answer names host ${host}, which was not offered`,
      `Answer with an offered host (${offered.map(({ id }) => id).join(', ')}), "wait" or null.`,
    );
  const [count, each] = [Math.ceil(gpuMillis / 1000), Math.min(1000, gpuMillis)];
  if (gpus && !(new Set(gpus).size === count && gpus.every((gpu) => free[gpu]! >= each)))
    throw new NbosError(
      'policy-failed',
      `step ${step}: the answer names the GPUs [${gpus}] of host ${host}, whose freeGpuMillis are [${free}]`,
      `Choose ${count} with at least ${each} free, or leave "gpus" out.`,
    );
}

/**
 * Writes a message to stdout as one JSON line. Omits the cells' run times and peaks, which a real
 * scheduler would not know in advance.
 */
function send(message: object): void {
  const text = JSON.stringify(message, (key, value) =>
    key === 'expectedMs' || key === 'expectedPeakMb' ? undefined : value,
  );
  const bytes = Buffer.from(`${text}\n`);
  for (let at = 0; at < bytes.length;) at += blocking(() => writeSync(1, bytes, at));
}

/** Yields the lines of stdin. Reads synchronously, because the scheduler cannot await a policy. */
function* inputLines(): Generator<string, undefined> {
  const buffer = Buffer.alloc(MAX_ANSWER_BYTES);
  let rest = '';
  while (rest.length <= MAX_ANSWER_BYTES) {
    const count = blocking(() => readSync(0, buffer));
    if (count === 0) return;
    const lines = (rest + buffer.toString('latin1', 0, count)).split('\n');
    rest = lines.pop()!;
    yield* lines;
  }
  throw new NbosError('policy-failed', `an answer exceeds ${MAX_ANSWER_BYTES} bytes`, ANSWERS);
}

/**
 * Retries a read or write while it fails with EAGAIN, so that a non-blocking pipe acts as blocking.
 */
function blocking(transfer: () => number): number {
  for (;;) {
    try {
      return transfer();
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (code !== 'EAGAIN')
        throw new NbosError('policy-failed', `the pipe to the agent failed: ${code}`, ANSWERS);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 0.2);
    }
  }
}
