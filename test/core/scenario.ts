import type { Config } from '../../core/config/options.ts';
import type { ExecuteCell, ResumeExecution, SchedulerEffect } from '../../core/effects.ts';
import type { SchedulerEvent } from '../../core/events.ts';
import { tensorAndCacheMbOf } from '../../core/gpus/process-tracking.ts';
import { POLICIES } from '../../core/policies/index.ts';
import { SchedulerCore } from '../../core/scheduler.ts';
import { CELL_STEPS, type Execution } from '../../core/state/execution.ts';
import type { TrackedProcess } from '../../core/state/gpu.ts';
import { defaultResourcesForGpus, resourceVector } from '../../core/state/resources.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { parseSettings } from './scenario-settings.ts';

const EVICTIONS = ['trim', 'park', 'end'];

/**
 * Runs one scenario: blocks of a command and, below a line `----`, what it gives.
 *
 *   core POLICY option=value …     a new scheduler
 *   AT start                       the cluster starts
 *   AT host-up|host-failed|host-released|host-lost HOST
 *   AT suspect|trust HOST          it is not heard for a moment; it is heard again
 *   AT offer                       a host is there beyond those asked for
 *   AT drain|undrain HOST          an operator takes it out of service, or not
 *   AT exclude|restore HOST DEVICE
 *   AT open SESSION GPUS [replicas=N]
 *   AT holds SESSION MB [pinned] [unparkable]   its host reports the process's GPU memory
 *   AT outside HOST GPU MB         programs outside NotebookOS hold that much of the GPU
 *   AT parked|resumed SESSION      its host has suspended or resumed the cell
 *   AT refused SESSION busy|large|unparkable
 *   AT interrupt SESSION
 *   AT close SESSION
 *   AT submit SESSION CELL GPUS [ms=EXPECTED] [moves] [whole] [lacked-memory]
 *   AT started|failed|lost CONTAINER
 *   AT joined|recovering CONTAINER
 *   AT adopt SESSION GPUS EXECUTED LAST CONTAINER@HOST=ready|recovering …
 *   AT adopt-run SESSION CELL GPUS REPLICA DEVICES
 *   AT cancel SESSION CELL
 *   AT pin SESSION yes|no [preferred|tied|required]
 *   AT move SESSION REPLICA [HOST]
 *   AT run-failed SESSION
 *   AT yielded|released|replied SESSION
 *   … more                         another event of the batch follows
 *   AT end                         the batch ends
 *   AT timer scaling|empty-host|reclaim|policy|turns|sharing [KEY]
 *   memory                         the processes on each GPU
 *   books                          hosts, kernels and what waits
 *
 * AT is in seconds. The invariants are checked after each command.
 */
export function runScenario(text: string): string {
  let core: SchedulerCore | undefined;
  const blocks: string[] = [];
  for (const block of text.trim().split(/\n\n+/)) {
    const commands = block.split('\n----')[0]!;
    const lines: string[] = [];
    for (const command of commands.split('\n')) {
      if (command.startsWith('#') || command === '') continue;
      if (command.startsWith('core ')) core = newCore(command);
      else if (command === 'books') lines.push(...coreState(core!));
      else if (command === 'memory') lines.push(...gpuMemory(core!));
      else lines.push(...step(core!, command));
    }
    const isComment = commands.split('\n').every((line) => line.startsWith('#'));
    blocks.push(isComment ? commands : `${commands}\n----\n${lines.join('\n') || 'nothing'}`);
  }
  return `${blocks.join('\n\n')}\n`;
}

function newCore(command: string): SchedulerCore {
  const [, name, ...settings] = command.split(' ');
  const policy = POLICIES[name!]!;
  const config: Config = buildRunConfig(policy, parseSettings(settings));
  return SchedulerCore.create(config, policy, { facts: true });
}

function step(core: SchedulerCore, command: string): string[] {
  const lines: string[] = [];
  try {
    for (const effect of core.step(eventOf(core, command), command.endsWith(' more')))
      lines.push(...shown(effect));
  } catch (error) {
    return [`error: ${(error as Error).message}`];
  }
  core.check();
  return lines;
}

function eventOf(core: SchedulerCore, command: string): SchedulerEvent {
  const [seconds, word, first, second, third, ...rest] = command.split(' ');
  const at = Math.round(Number(seconds) * 1000);
  const id = Number(first);
  const ticketed = () => {
    const execution = core.state.executions.slots[core.state.sessions[id]!.active]!;
    return { at, execution: execution.slot, ticket: execution.ticket };
  };
  switch (word) {
    case 'start':
      return { kind: 'cluster-started', at };
    case 'host-up':
    case 'host-failed':
    case 'host-released':
    case 'host-lost':
      return { kind: word, at, host: id };
    case 'suspect':
    case 'trust':
      return { kind: 'host-suspected', at, host: id, on: word === 'suspect' };
    case 'offer':
      return { kind: 'host-offered', at };
    case 'drain':
    case 'undrain':
      return { kind: 'drain-requested', at, host: id, on: word === 'drain' };
    case 'exclude':
      return { kind: 'device-excluded', at, host: id, device: Number(second), reason: 'fault' };
    case 'restore':
      return { kind: 'device-restored', at, host: id, device: Number(second) };
    case 'open':
      return {
        kind: 'session-opened',
        at,
        session: id,
        need: needOf(second!),
        gpuType: '',
        ...(third?.startsWith('replicas=') ? { replicas: Number(third.slice(9)) } : {}),
        ...(third === 'stored' ? { isStored: true } : {}),
      };
    case 'close':
      return { kind: 'session-closed', at, session: id };
    case 'submit':
      return {
        kind: 'cell-submitted',
        at,
        session: id,
        cell: Number(second),
        submittedAt: at,
        need: needOf(third!),
        expectedMs: Number(rest.find((text) => text.startsWith('ms='))?.slice(3) ?? -1),
        moves: rest.includes('moves'),
        ...(rest.includes('whole') && { wholeGpus: true }),
        ...(rest.includes('lacked-memory') && { repeat: 'lacked-memory' as const }),
      };
    case 'started':
    case 'failed':
    case 'lost':
      return { kind: `container-${word}`, at, container: id };
    case 'joined':
      return { kind: 'replica-joined', at, container: id, migrationMs: 0, stateReadMs: 0 };
    case 'yielded':
      return { kind: 'execution-yielded', ...ticketed() };
    case 'released':
      return { kind: 'execution-released', ...ticketed(), ...runParts(core, id, at) };
    case 'replied':
      return { kind: 'execution-replied', ...ticketed(), stateCommitMs: 0, replyMs: 0 };
    case 'holds':
      return reportOf(core, at, id, Number(second), [third, ...rest]);
    case 'outside': {
      const gpus = core.state.hosts[id]!.gpus.map((each, gpu) =>
        gpu === Number(second) ? { ...each, outsideMb: Number(third) } : each,
      );
      return { kind: 'gpus-measured', at, host: id, gpus };
    }
    case 'parked': {
      const usedMb = tensorAndCacheMbOf(core.state, processOf(core, id));
      return { kind: 'execution-parked', ...ticketed(), usedMb };
    }
    case 'awaits':
      return { kind: 'memory-awaited', ...ticketed(), neededMb: Number(second) };
    case 'refused':
      return { kind: 'suspension-refused', ...ticketed(), why: second as 'busy' };
    case 'resumed':
      return { kind: 'execution-resumed', ...ticketed() };
    case 'interrupt':
      return { kind: 'cell-interrupted', at, session: id };
    case 'end':
      return { kind: 'batch-ended', at };
    case 'timer':
      return { kind: 'timer', at, timer: first as 'scaling', key: Number(second ?? 0) };
    default:
      return liveEventOf(core, command);
  }
}

/** The session's process that has had GPUs. */
function processOf({ state }: SchedulerCore, session: number): TrackedProcess {
  return state.hosts
    .flatMap(({ processes }) => processes)
    .find((each) => each.session === session && each.devices !== 0)!;
}

function reportOf(
  core: SchedulerCore,
  at: number,
  session: number,
  keptMb: number,
  words: unknown[],
): SchedulerEvent {
  const { container, cards } = processOf(core, session);
  const canPark = !words.includes('unparkable');
  const canRestart = !words.includes('pinned');
  const kept = { state: 'resident', cards, keptMb, canPark, canRestart } as const;
  return { kind: 'cards-kept', at, container, kept };
}

/** What only a live system sends. */
function liveEventOf(core: SchedulerCore, command: string): SchedulerEvent {
  const [seconds, word, first, second, third] = command.split(' ');
  const at = Math.round(Number(seconds) * 1000);
  const id = Number(first);
  switch (word) {
    case 'recovering':
      return { kind: 'replica-recovering', at, container: id };
    case 'adopt':
    case 'adopt-run':
      return adoptionOf(command);
    case 'cancel':
      return { kind: 'cell-cancelled', at, session: id, cell: Number(second) };
    case 'pin': {
      const stays = (['preferred', 'required'] as const).find((each) => each === third);
      const event = { kind: 'session-pinned', at, session: id, pinned: second === 'yes' } as const;
      return { ...event, ...(stays && { stays }) };
    }
    case 'store':
    case 'wanted':
      return { kind: 'kernel-stored', at, session: id, on: word === 'store' };
    case 'move':
      return {
        kind: 'move-requested',
        at,
        session: id,
        replica: Number(second),
        host: Number(third ?? -1),
      };
    case 'run-failed': {
      const execution = core.state.executions.slots[core.state.sessions[id]!.active]!;
      return {
        kind: 'execution-failed',
        at,
        execution: execution.slot,
        ticket: execution.ticket,
      };
    }
    default:
      throw new Error(`no such command: ${command}`);
  }
}

function adoptionOf(command: string): SchedulerEvent {
  const [seconds, word, first, second, third, fourth, ...rest] = command.split(' ');
  const at = Math.round(Number(seconds) * 1000);
  const session = Number(first);
  if (word === 'adopt-run') {
    const [cell, replica] = [Number(second), Number(fourth)];
    const [container, host] = rest[1]?.split('@').map(Number) ?? [];
    const place = container === undefined || host === undefined ? {} : { container, host };
    const need = needOf(third!);
    const devices = Number(rest[0]);
    const submittedAt = at;
    const run = { session, cell, need, replica, devices, submittedAt, attempt: 1, ...place };
    return { kind: 'execution-adopted', at, ...run };
  }
  const replicas = rest.map((text) => {
    const [container, host] = text.split(/[@=]/).map(Number);
    const state = text.endsWith('=ready') ? ('ready' as const) : ('recovering' as const);
    return { container: container!, host: host!, state };
  });
  return {
    kind: 'session-adopted',
    at,
    session,
    need: needOf(second!),
    gpuType: '',
    executed: Number(third),
    lastReplica: Number(fourth),
    replicas,
  };
}

/** All of the time since `execute` was the run. */
function runParts(core: SchedulerCore, session: number, at: number) {
  const execution = core.state.executions.slots[core.state.sessions[session]!.active]!;
  const runMs = at - execution.executedAt;
  const parts = { stateReadMs: 0, electionMs: 0, deviceLoadMs: 0, deviceUnloadMs: 0 };
  return { ...parts, runMs, stateCommitMs: 0 };
}

function needOf(gpus: string) {
  return gpus === '0'
    ? resourceVector(1000, 1000, 0, 0)
    : defaultResourcesForGpus(1000 * Number(gpus));
}

function shown(effect: SchedulerEffect): string[] {
  switch (effect.kind) {
    case 'provision-host':
      return [`provision host ${effect.host}`];
    case 'release-host':
      return [`release host ${effect.host}`];
    case 'start-container': {
      const whose = effect.session === -1 ? 'the pool' : `session ${effect.session}`;
      const { start, container, host } = effect;
      return [`start container ${container} on host ${host} for ${whose}, ${start}`];
    }
    case 'stop-container':
      return [`stop container ${effect.container} on host ${effect.host}`];
    case 'join-replica': {
      const how = effect.commits ? 'through the log' : 'from the store';
      return [`join container ${effect.container} to session ${effect.session} ${how}`];
    }
    case 'execute': {
      const { session, cell, replica, host, container, readState } = effect;
      const read = readState ? ', reading state' : '';
      const where = `replica ${replica} on host ${host}, container ${container}`;
      return [`execute ${session}/${cell} by ${where}${read}`, ...handover(effect)];
    }
    case 'park-execution':
      return [`suspend ${effect.session}/${effect.cell}`];
    case 'resume-execution':
      return [`resume ${effect.session}/${effect.cell}`, ...handover(effect)];
    case 'vacate-gpu':
      return [`ask session ${effect.session} to leave its GPU`];
    case 'set-timer':
      return [`timer ${effect.timer} at ${effect.at / 1000}`];
    case 'abort':
      return [`abort the run of execution ${effect.execution}`];
    case 'write-checkpoint':
      return [`write a checkpoint of session ${effect.session}`];
    case 'reply':
      return [
        `reply ${effect.session}/${effect.cell} ${effect.status}: ${outcome(effect.execution)}`,
      ];
    case 'fact':
      return ['refuse', 'migrate', 'keep'].includes(effect.fact)
        ? [
            `fact ${effect.fact} ${effect.session}/${effect.cell} host ${effect.host} ${effect.detail}`,
          ]
        : [];
    default:
      return [`${effect.kind} ${JSON.stringify({ ...effect, kind: undefined })}`];
  }
}

/** The cell's share of a GPU, and what its neighbours do for it. */
function handover({ session, cards }: ExecuteCell | ResumeExecution): string[] {
  const { claim, steps = [] } = cards ?? {};
  const evictions = steps.filter(({ kind, of }) => of !== session && EVICTIONS.includes(kind));
  return [
    ...(claim === undefined ? [] : [`  shares a GPU, with ${claim.needMb} MB promised`]),
    ...evictions.map(({ kind, of }) => `  ${kind} session ${of}`),
  ];
}

function gpuMemory({ state }: SchedulerCore): string[] {
  return state.hosts.flatMap(({ id, processes }) =>
    processes.map(({ session, cards, keptMb, state: place }) => {
      const gpus = cards.join('+') || 'none';
      return `session ${session}: host ${id}, GPU ${gpus}, ${keptMb} MB, ${place}`;
    }),
  );
}

function outcome({ reason, immediate, attempt, steps }: Readonly<Execution>): string {
  const spent = CELL_STEPS.map((step, at) =>
    steps[at] === 0 ? '' : ` ${step} ${steps[at]! / 1000}`,
  );
  const tries = attempt === 1 ? '' : ` attempt ${attempt}`;
  return `${reason}${immediate ? ' (immediate)' : ''}${tries}${spent.join('')}`;
}

function coreState({ state }: SchedulerCore): string[] {
  const hosts = state.hosts.map(({ id, state: place, idle, allocated, subscribed, ...host }) => {
    const gpus = [idle, allocated, subscribed].map((part) => part.gpuMillis / 1000).join('/');
    const reserved = host.reservedFor === -1 ? '' : `, reserved for ${host.reservedFor}`;
    return `host ${id} ${place}: GPUs idle/allocated/subscribed ${gpus}, pool ${host.pool.length}${reserved}`;
  });
  const sessions = state.sessions.map((session) => {
    const replicas = session!.replicas.map(({ host, state: place }) => `${place}@${host}`);
    const waits = session!.waitingSince !== -1 ? ', waits for hosts' : '';
    return `session ${session!.id} ${session!.state}: ${replicas.join(' ') || session!.kernel}${waits}`;
  });
  const waiting = state.queue.inOrder().map(({ session, cell }) => `${session}/${cell}`);
  return [...hosts, ...sessions, ...(waiting.length > 0 ? [`waiting: ${waiting.join(' ')}`] : [])];
}
