import { isFromGuestClient } from '../../protocol/jupyter/guest-client-metadata.ts';
import {
  type Delta,
  type EndEntry,
  type KernelMeta,
  type StateUnit,
  UNFINISHED_FORK_SESSION_TYPE,
} from '../../protocol/log/entries.ts';
import { fileBlobsOf } from '../../protocol/log/state-delta.ts';
import type { HistoryCommand } from '../../protocol/log/undo-history-command.ts';
import type { OtherNotebookVariables } from '../../protocol/wire/messages.ts';
import { verifyBlobHashes } from '../blobs/hash-cache.ts';
import type { KernelEvents, KernelRuntime } from '../kernel/runtime.ts';
import type { UndoCommandResult } from '../supervisor/events.ts';
import type { Supervisor } from '../supervisor/supervisor.ts';
import { importsToPreload } from '../undo/preload-imports.ts';
import { waitForFollowingCells } from '../undo/refuse-accidental-undo.ts';
import { saveBeforeCellForUndo, warningAfterKeepCheck } from '../undo/save-before-cell.ts';
import { type SuccessorDependencies, UndoSuccessorProcess } from '../undo/successor-process.ts';
import { runUndoCommand } from '../undo/undo-magic-commands.ts';
import type { DeferredSaves } from './deferred-saves.ts';
import type { ReplicaStateTable } from './log-state-and-blobs.ts';
import type { ReplicaOptions } from './options.ts';
import type { SavedStateVerifier } from './saved-state-verifier.ts';

export interface ReplicaUndoDependencies
  extends Pick<SuccessorDependencies, 'kernel' | 'process' | 'limits' | 'log'> {
  readonly options: ReplicaOptions;
  readonly table: ReplicaStateTable;
  readonly supervisor: Supervisor;
  readonly verifier: SavedStateVerifier;
  readonly backlog: DeferredSaves;
  /** the kernel's latest metadata */
  meta(): KernelMeta;
  /** whether the log has all changes of earlier cells */
  isSaved(): boolean;
  /** Resolves once the blob files of these units are on this host. */
  ensure(units: readonly StateUnit[]): Promise<void>;
  /** Like `ensure`, but also fetches the files of the undo history from the store. */
  ensureWithHistory(units: readonly StateUnit[]): Promise<void>;
  /** the handlers that refuse a process's requests for GPU memory */
  withoutGpuRoom(): Pick<KernelEvents, 'gpuRoom'>;
  /** Shows a text under the running cell, unless it is ''. */
  warn(text: string): void;
}

/**
 * One replica's part in `%undo`, `%restore` and `%keep`: runs them, verifies kept states, and has
 * processes ready that an undo or a fork can take.
 */
export class ReplicaUndoController {
  readonly #deps: ReplicaUndoDependencies;
  readonly #successor: UndoSuccessorProcess;
  /** the last cell that got a warning about undo, so that no cell is warned twice */
  #lastWarned = -1;
  /** the name that `%keep` gave the current state, until that state is verified */
  #keptName: string | undefined;
  /** whether this kernel has used `nbos exec`, undo or fork, and so gets a preloaded process */
  #wantsPreloading = false;
  /** true while a committed undo replaces the process */
  #isUndoing = false;
  /** another notebook's variables, until the `%restore` in this cell has ended */
  #borrowed: { cell: number; state: OtherNotebookVariables } | undefined;

  constructor(deps: ReplicaUndoDependencies) {
    const { options, verifier } = deps;
    this.#deps = deps;
    this.#successor = new UndoSuccessorProcess({
      ...deps,
      memory: options.memory,
      ensure: async (units) => {
        await deps.ensureWithHistory(units);
        await verifyBlobHashes(options.blobs.directory(options.kernel), fileBlobsOf(units));
      },
      make: (mayBePreloaded) =>
        this.#makeAhead(false, mayBePreloaded ? this.#takePreloaded() : undefined),
      verifyStaying: (stays, describe) => verifier.verifyStaying(stays, describe),
    });
  }

  get hasKeptToVerify(): boolean {
    return this.#keptName !== undefined;
  }

  async run(command: HistoryCommand): Promise<UndoCommandResult> {
    const { options, table, supervisor, verifier, backlog, ensure, warn } = this.#deps;
    const { process } = supervisor;
    if (command.name === 'undo' || command.name === 'restore') {
      await waitForFollowingCells(table.log);
      warn(await this.#verifyKept());
    }
    const mayLoadAhead = options.preloader && verifier.status !== undefined;
    const isLent = this.#borrowed?.cell === supervisor.state.cell?.start.cell;
    return runUndoCommand(
      {
        table,
        saving: backlog,
        whyOff: table.whyNoHistory,
        usesGpus: () => options.devices.kept() !== undefined || process.cuda.state === 'on',
        ensure,
        loadSuccessor: mayLoadAhead ? (delta: Delta) => this.#successor.load(delta) : undefined,
        select: (names, units) => process.use((runtime) => runtime.select!(names, units)),
        lent: isLent ? this.#borrowed?.state : undefined,
      },
      command,
    );
  }

  /** Makes the cell that is about to run undoable, or warns that it is not. */
  async beforeCell(): Promise<void> {
    const { table, supervisor, backlog, isSaved, warn } = this.#deps;
    const { cell } = supervisor.state;
    let warning = await this.#verifyKept();
    if (cell && isFromGuestClient(cell.submit))
      warning += await saveBeforeCellForUndo({ table, saving: backlog }, isSaved());
    if (cell === undefined || cell !== supervisor.state.cell) return;
    if (cell.start.cell === this.#lastWarned) return;
    if (warning !== '') this.#lastWarned = cell.start.cell;
    warn(warning);
  }

  /** Follows a cell's end. `isOwn`: this replica ran it. `isGuest`: and `nbos exec` sent it. */
  afterCell(cell: number, command: EndEntry['command'], isOwn: boolean, isGuest: boolean): void {
    const { supervisor, verifier } = this.#deps;
    if (command?.is === 'undo' && command.replacesProcesses) this.#replaceProcess();
    else if (command?.is === 'undo' && isOwn) supervisor.process.loadUndo();
    if (command?.is === 'keep' && isOwn) {
      this.#keptName = command.name;
      verifier.request();
    }
    this.#successor.discard();
    if (this.#borrowed?.cell === cell) this.#borrowed = undefined;
    this.#wantsPreloading ||= isGuest || command?.is === 'undo' || command?.is === 'keep';
    if (isOwn) this.wishForPreloading();
  }

  afterFork(isOfPresentState: boolean): void {
    this.#wantsPreloading = true;
    this.wishForPreloading(isOfPresentState);
  }

  borrow(cell: number, state: OtherNotebookVariables): void {
    this.#borrowed = { cell, state };
  }

  /** Takes the process that was started in advance for the current undo or new fork, if any. */
  takeProcess(isFirst: boolean): KernelRuntime | undefined {
    if (this.#isUndoing) return this.#successor.take() ?? this.#takePreloaded();
    const isNewFork = isFirst && this.#deps.meta().sessionType === UNFINISHED_FORK_SESSION_TYPE;
    return isNewFork ? this.#takePreloaded() : undefined;
  }

  wishForPreloading(isForFork = false): void {
    const { options, table, supervisor } = this.#deps;
    const { preloader, blobs, kernel } = options;
    const { meta } = table.log;
    if (!this.#wantsPreloading || !meta || meta.visits || supervisor.process.generation === 0)
      return;
    const wish = importsToPreload(table.log, blobs.directory(kernel), isForFork);
    if (wish !== undefined) preloader?.want({ ...wish, meta, make: () => this.#makeAhead(true) });
  }

  /** Call when the kernel restarts, or its cells move to another replica. */
  forget(): void {
    const { preloader, kernel } = this.#deps.options;
    this.#keptName = undefined;
    preloader?.forget(kernel);
  }

  tick(): void {
    this.#successor.tick(this.#deps.supervisor.state.cell !== undefined);
  }

  discardSuccessor(): void {
    this.#successor.discard();
  }

  close(): Promise<unknown> {
    return this.#successor.close();
  }

  /** Verifies the state that `%keep` has named, if that is pending. Returns a warning, or ''. */
  async #verifyKept(): Promise<string> {
    const { table, supervisor, verifier } = this.#deps;
    const name = this.#keptName;
    if (name === undefined) return '';
    await verifier.verify();
    if (supervisor.state.cell !== undefined) this.#keptName = undefined;
    return warningAfterKeepCheck(table.log, name, verifier.problem);
  }

  #replaceProcess(): void {
    if (this.#successor.isLoaded) this.#deps.verifier.undone();
    this.#isUndoing = true;
    this.#deps.supervisor.send({ kind: 'outdated' });
    this.#isUndoing = false;
  }

  /** Creates a runtime to start in advance. Its messages reach no client until it is handed over. */
  #makeAhead(niced: boolean, inherited?: KernelRuntime): KernelRuntime {
    const { options, table, withoutGpuRoom } = this.#deps;
    const ignore = (): void => undefined;
    const events = { message: ignore, saved: ignore, died: ignore, ...withoutGpuRoom() };
    return options.makeRuntime(table.log.meta!, niced, false, events, { isAhead: true, inherited });
  }

  #takePreloaded(): KernelRuntime | undefined {
    return this.#deps.options.preloader?.take(this.#deps.meta());
  }
}
