import { unreplicatedWith } from '../../log/delta.ts';
import type { KernelMeta } from '../../log/entries.ts';
import type { KernelPosition, KernelReport } from '../../wire/messages.ts';
import type { Tell } from '../ports.ts';
import type { Group } from '../raft/group.ts';
import type { ReplicaOutputs } from './options.ts';
import type { KernelProcess } from './process.ts';
import type { ReplicaSaving } from './saving.ts';
import type { KernelTable } from './state-table.ts';

export interface ReporterOf {
  /** for a kernel whose log has not come yet */
  readonly meta: KernelMeta;
  readonly group: Group;
  readonly table: KernelTable;
  readonly process: KernelProcess;
  readonly saving: ReplicaSaving;
  readonly outputs: ReplicaOutputs;
  readonly tell: Tell;
}

/** A smaller change in the time of saving is not worth a message after each cell. */
const SAVED_STEP_MS = 10;

/** What the gateway is told of a replica and its kernel. */
export class Reporter {
  readonly #of: ReporterOf;
  #told = '';
  #toldSavedMs = 0;

  constructor(of: ReporterOf) {
    this.#of = of;
  }

  /** Where the replica stands, for the beats of its agent. */
  position(): KernelPosition {
    const { group, process, saving } = this.#of;
    const { kernel, member, node, applied } = group;
    const learner = node.config.learners.includes(member);
    const role = learner ? 'learner' : node.role === 'pre-candidate' ? 'candidate' : node.role;
    const { pid, slowLoad } = process;
    const state = process.isSpared ? 'ready' : process.state;
    const loading = slowLoad === '' ? {} : { loading: slowLoad };
    return { kernel, member, role, applied, process: state, pid, ...loading, ...saving.standing() };
  }

  /** All that the replica knows of its kernel. */
  report(): KernelReport {
    const { group, table, outputs } = this.#of;
    const { meta = this.#of.meta, resetAt, decided } = table.log;
    const { epoch, executor, nextCell, nextAttempt, count, activeAt } = table.log;
    const { first, next, seen } = outputs;
    return {
      ...this.position(),
      ...{ meta, epoch, executor, nextCell, nextAttempt, count },
      members: group.members,
      leader: group.node.leader,
      ...(resetAt > 0 ? { resetAt } : {}),
      ...(activeAt > 0 ? { activeAt } : {}),
      open: table.log.openCells(),
      decided: [...decided],
      outputs: { first, next, seen },
      ...this.#state(),
    };
  }

  /** Another replica has spoken for the kernel: the gateway no longer has what this one told. */
  tellAnew(): void {
    this.#told = '';
  }

  /** Tells what became of the kernel's state, when this replica speaks for it and that is new. */
  tellState(savedMs = this.#toldSavedMs): void {
    const { group, table, tell } = this.#of;
    if (table.log.executor !== group.member) return;
    const state = this.#state();
    const now = JSON.stringify(state);
    if (now === this.#told && Math.abs(savedMs - this.#toldSavedMs) < SAVED_STEP_MS) return;
    this.#told = now;
    this.#toldSavedMs = savedMs;
    tell({ t: 'kernel-state', kernel: group.kernel, ...state, savedMs });
  }

  #state(): Pick<KernelReport, 'unreplicated' | 'pinned' | 'stateBytes'> {
    const { unreplicated, pinned, stateBytes } = this.#of.table.log;
    const { failed } = this.#of.process;
    return { unreplicated: unreplicatedWith(unreplicated, failed), pinned, stateBytes };
  }
}
