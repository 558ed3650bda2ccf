import type { KernelMeta } from '../../protocol/log/entries.ts';
import { NO_PINS, pinsOf, pinsToFields } from '../../protocol/log/reasons-to-keep-process.ts';
import { isIPythonResultName, unreplicatedVariables } from '../../protocol/log/state-delta.ts';
import type {
  KernelReport,
  ReplicaHeartbeat,
  SavedStateReport,
} from '../../protocol/wire/messages.ts';
import type { NotifyGateway } from '../interfaces.ts';
import type { RaftGroupMember } from '../raft/group.ts';
import type { SupervisedProcess } from '../supervisor/supervised-process.ts';
import type { DeferredSaves } from './deferred-saves.ts';
import type { LeftoverHold } from './leftover-hold.ts';
import type { ReplicaStateTable } from './log-state-and-blobs.ts';
import type { ReplicaOutputBuffer } from './options.ts';
import type { SavedStateVerifier } from './saved-state-verifier.ts';
import type { StateCommitter } from './state-committer.ts';
import type { StoreSaveScheduler } from './store-save-scheduler.ts';

export interface ReporterDependencies {
  /** The kernel's metadata to report until the log's CREATE entry has been applied. */
  readonly meta: KernelMeta;
  readonly group: RaftGroupMember;
  readonly table: ReplicaStateTable;
  readonly process: SupervisedProcess;
  readonly changes: StateCommitter;
  readonly saving: StoreSaveScheduler;
  readonly verifier: SavedStateVerifier;
  readonly leftovers: LeftoverHold;
  readonly backlog: DeferredSaves;
  readonly outputs: ReplicaOutputBuffer;
  readonly notify: NotifyGateway;
  now(): number;
}

/** Smallest change in the duration of a cell's save that is worth a new report to the gateway. */
const SAVED_STEP_MS = 10;
/** How often a process's memory is measured, and how often while its log does not change. */
const MEASURE_MS = 2_000;
const MEASURE_IDLE_MS = 30_000;
const NAMES_SHOWN = 5;
const MESSAGE_CHARS = 200;
const FAILURE_CHARS = 600;

/** Builds a replica's heartbeat status and its full reports for the gateway. */
export class ReplicaReporter {
  readonly #deps: ReporterDependencies;
  #told = '';
  #toldSavedMs = 0;
  #measured:
    | { mb: number | undefined; verifyMb: number; at: number; pid: number; when: string }
    | undefined;

  constructor(deps: ReporterDependencies) {
    this.#deps = deps;
  }

  /** The replica's status for heartbeats. */
  position(): ReplicaHeartbeat {
    const { group, process, saving } = this.#deps;
    const { kernel, member, node, applied } = group;
    const learner = node.config.learners.includes(member);
    const role = learner ? 'learner' : node.role === 'pre-candidate' ? 'candidate' : node.role;
    const { pid, slowLoad, startFailure } = process;
    const state = process.isSpared ? 'ready' : process.state;
    const delay = {
      ...(slowLoad !== '' && { loading: slowLoad }),
      ...(startFailure !== '' && { startFailure: startFailure.slice(0, FAILURE_CHARS) }),
    };
    const facts = { ...delay, ...this.#memory(), ...saving.standing() };
    return { kernel, member, role, applied, process: state, pid, ...facts };
  }

  #memory(): Pick<ReplicaHeartbeat, 'memoryMb' | 'verifyMb' | 'isVerifying'> {
    const { group, process, verifier, now } = this.#deps;
    const { pid } = process;
    const when = `${group.applied} ${process.state}`;
    const last = this.#measured;
    const everyMs = last?.when === when ? MEASURE_IDLE_MS : MEASURE_MS;
    if (last?.pid !== pid || now() - last.at >= everyMs) {
      const mb = process.memoryMb();
      this.#measured = { mb, verifyMb: mb ? verifier.sizeMb(mb) : 0, at: now(), pid, when };
    }
    const { mb, verifyMb } = this.#measured!;
    return { ...(mb && { memoryMb: mb, verifyMb }), ...(verifier.isBusy && { isVerifying: true }) };
  }

  /** Makes the next heartbeat measure the process's memory. */
  measureAgain(): void {
    this.#measured = undefined;
  }

  /** Builds the full report for the gateway: the kernel's members, cells, outputs and variables. */
  report(): KernelReport {
    const { group, table, outputs } = this.#deps;
    const { meta = this.#deps.meta, resetAt, decided } = table.log;
    const { epoch, executor, nextCell, nextIndex, nextAttempt, count, running } = table.log;
    // The log has only the start of the latest cell, which may have run for days.
    const last = running === undefined ? decided.at(-1)?.entry : undefined;
    const ranMs = last?.type === 'end' ? Math.round(last.timings.runMs) : 0;
    const activeAt = table.log.activeAt && table.log.activeAt + ranMs;
    const { first, next, seen } = outputs;
    return {
      ...this.position(),
      meta,
      epoch,
      executor,
      nextCell,
      nextIndex,
      nextAttempt,
      count,
      members: group.members,
      leader: group.node.leader,
      ...(resetAt > 0 ? { resetAt } : {}),
      ...(activeAt > 0 ? { activeAt } : {}),
      open: table.log.openCells(),
      decided: [...decided],
      outputs: { first, next, seen },
      ...this.state(),
    };
  }

  /** Forces the next `sendState` to send, because another replica has reported in between. */
  sendAgain(): void {
    this.#told = '';
  }

  /**
   * Sends the gateway a summary of the kernel's saved variables, if this replica ran the latest
   * cell and the summary has changed.
   */
  sendState(savedMs = this.#toldSavedMs): void {
    const { group, table, notify } = this.#deps;
    if (table.log.executor !== group.member) return;
    const state = this.state();
    const now = JSON.stringify(state);
    if (now === this.#told && Math.abs(savedMs - this.#toldSavedMs) < SAVED_STEP_MS) return;
    this.#told = now;
    this.#toldSavedMs = savedMs;
    notify({ t: 'kernel-state', kernel: group.kernel, ...state, savedMs });
  }

  state(): SavedStateReport {
    const { group, table, changes, leftovers } = this.#deps;
    const saved = this.#savedState();
    const inForce = leftovers.inForce(saved);
    const state = inForce === saved ? saved : { ...inForce, hasIdleLeftovers: true as const };
    const { lostCells } = changes;
    if (lostCells === '' || table.log.executor !== group.member) return state;
    // These cells will never be saved, so they must not be shown as lagging.
    const lost = `the changes of ${lostCells}: the process ended before it had saved them`;
    return {
      ...state,
      ...NO_PINS,
      ...pinsToFields(pinsOf(state).filter(({ kind }) => kind !== 'lag')),
      unloaded: state.unloaded === undefined ? lost : `${lost}; ${state.unloaded}`,
    };
  }

  #savedState(): SavedStateReport {
    const { table, process, verifier } = this.#deps;
    const { unreplicated, stateBytes, history } = table.log;
    const { status: verification, problem } = verifier;
    const pins =
      problem === ''
        ? pinsToFields(pinsOf(table.log))
        : pinsToFields([
            ...pinsOf(table.log),
            { kind: 'unverified', reason: problem, variable: '' },
          ]);
    const lost = [...process.failed].find(({ names }) => !names.every(isIPythonResultName));
    const names = [...process.failed]
      .flatMap(({ names }) => names)
      .filter((each) => !isIPythonResultName(each));
    const more = names.length > NAMES_SHOWN ? ` and ${names.length - NAMES_SHOWN} more` : '';
    const { leftoversUsedAt: _, ...facts } = process.facts;
    const shown = names.slice(0, NAMES_SHOWN).join(', ') + more;
    return {
      unreplicated: unreplicatedVariables(unreplicated, process.failed),
      ...pins,
      stateBytes,
      ...(history.bytes > 0 && {
        historyBytes: history.bytes,
        unnamedBytes: history.bytes - history.namedBytes,
      }),
      ...(history.named.length > 0 && { hasNamedStates: true }),
      ...(lost && { unloaded: `${shown}: ${lost.message.slice(0, MESSAGE_CHARS)}` }),
      ...(verification && { verification }),
      ...(verifier.lacksMemory && { verificationLacksMemory: true }),
      ...(this.#deps.backlog.ending === 'restart' && { isAfterRestart: true }),
      ...facts,
    };
  }
}
