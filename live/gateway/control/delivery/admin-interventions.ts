import { join } from 'node:path';
import type { Logger } from 'pino';
import { z } from 'zod';
import {
  type AdminIntervention,
  INTERVENTION_VERBS,
  interventionText,
} from '../../../protocol/api/admin-interventions.ts';
import { encodeUtf8 } from '../../../protocol/jupyter/headers.ts';
import { buildDisplayNote } from '../../../protocol/jupyter/user-notes.ts';
import { formatUtcDay, type ShutdownStateRef } from '../../../protocol/log/entries.ts';
import { type StateFile, stateFile } from '../../state-file.ts';
import type { User } from '../../users/known-users.ts';
import { type GatewayCell, requestHeaderOf } from '../kernels/cell.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { MessageDelivery } from './delivery.ts';

/** How many records of administrators' actions are kept, apart from those that owners await. */
const MAX_INTERVENTIONS = 1_000;
/** Above this many records, the oldest are dropped even if their owners have not been told. */
export const MAX_UNTOLD_INTERVENTIONS = 5_000;

const STORED = z.object({
  v: z.literal(1),
  interventions: z.array(
    z.object({
      at: z.number(),
      by: z.string(),
      action: z.enum(Object.keys(INTERVENTION_VERBS) as AdminIntervention['action'][]),
      user: z.string(),
      kernel: z.string(),
      path: z.string(),
      job: z.string().optional(),
      kept: z.object({ number: z.int(), until: z.number() }).optional(),
      /** the owner's next cell still has to show it */
      isUntold: z.boolean(),
    }),
  ),
});
type Stored = z.infer<typeof STORED>;
type Entry = Stored['interventions'][number];
export type InterventionsFile = StateFile<Stored>;

interface Details {
  kept?: ShutdownStateRef | undefined;
  /** the cell under which the note appears; by default the first unanswered one */
  cell?: GatewayCell | undefined;
}

/**
 * Records what administrators do to other users' work, and tells the owners. The list is a file of
 * its own, because a kernel that is shut down may take its log with it.
 */
export class AdminInterventions {
  readonly #delivery: MessageDelivery;
  readonly #file: InterventionsFile | undefined;
  readonly #log: Logger;
  #all: Entry[];
  /** The entries with `isUntold`. Every cell looks here, and it is nearly always empty. */
  #untold: Entry[];

  constructor(delivery: MessageDelivery, file: InterventionsFile | undefined, log: Logger) {
    this.#delivery = delivery;
    this.#file = file;
    this.#log = log;
    this.#all = file?.read()?.interventions ?? [];
    this.#untold = this.#all.filter(({ isUntold }) => isUntold);
  }

  /** Call before the action ends any cell. Does nothing if `by` is the owner, or the site itself. */
  onKernel(
    kernel: LiveKernel,
    action: AdminIntervention['action'],
    by: User | undefined,
    { kept, cell = kernel.cells.values().next().value }: Details = {},
  ): void {
    if (!isIntervention(kernel, by)) return;
    const { id, meta, isJob, clients: audience } = kernel;
    if (action === 'interrupt' && cell === undefined) return;
    const about = { by: by.id, action, user: meta.userId, kernel: id, path: meta.path, kept };
    // An interrupt leaves nothing to say later, once her page has shown it.
    const isUntold = !isJob && (action !== 'interrupt' || audience.links.size === 0);
    const entry = this.#add({ ...about, ...(isJob && { job: meta.name }) }, isUntold);
    if (isJob) return;
    const message = buildDisplayNote(
      { kind: 'administrator', text: noteText(entry) },
      {
        parent: cell === undefined ? encodeUtf8('{}') : requestHeaderOf(cell),
        session: id,
        id: `nbos-administrator-${entry.at}`,
        isUpdate: false,
      },
    );
    this.#delivery.broadcast(kernel, message, cell?.cell);
  }

  /** Records another user's action on a job, which may have no kernel. */
  onJob(intervention: Omit<AdminIntervention, 'at'>): AdminIntervention {
    return this.#add(intervention, false);
  }

  #add(intervention: Omit<AdminIntervention, 'at'>, isUntold: boolean): Entry {
    const entry = { ...intervention, at: Math.max(Date.now(), this.latestAt + 1), isUntold };
    this.#all = [...this.#all, entry]
      .filter(({ isUntold }, at, all) => isUntold || at >= all.length - MAX_INTERVENTIONS)
      .slice(-MAX_UNTOLD_INTERVENTIONS);
    this.#log.info(intervention, "an administrator acts on another user's work");
    this.#changed();
    return entry;
  }

  #changed(): void {
    this.#untold = this.#all.filter(({ isUntold }) => isUntold);
    try {
      this.#file?.write({ v: 1, interventions: this.#all });
    } catch (error) {
      this.#log.warn({ err: error }, "administrators' actions were not stored");
    }
  }

  /** When the latest intervention was, in ms since the epoch; 0 if there was none. */
  get latestAt(): number {
    return this.#all.at(-1)?.at ?? 0;
  }

  /**
   * The interventions that `user` may see, oldest first. Once the owner has worked on, they omit
   * the kept state, because going back to it would discard that work.
   */
  seenBy(user: User): AdminIntervention[] {
    return this.#all
      .filter((each) => user.admin || each.user === user.id)
      .slice(-MAX_INTERVENTIONS)
      .map(({ isUntold, kept, ...intervention }) => ({
        ...intervention,
        ...(isUntold && { kept }),
      }));
  }

  latestOnJob(job: string): AdminIntervention | undefined {
    return this.#all.findLast((each) => each.job === job);
  }

  /** What the toolbar shows until the owner's next cell. */
  untold(
    kernel: LiveKernel,
  ): { action: AdminIntervention['action']; by: string; text: string } | undefined {
    const entry = this.#untoldOf(kernel).at(-1);
    return entry && { action: entry.action, by: entry.by, text: noteText(entry) };
  }

  /** The notes for the owner's next cell. Each is returned once. */
  takeNotes(kernel: LiveKernel): string[] {
    const entries = this.#untoldOf(kernel);
    if (entries.length === 0) return [];
    for (const entry of entries) entry.isUntold = false;
    this.#changed();
    return entries.map(noteText);
  }

  /** A notebook whose kernel had no variables to keep gets another kernel after a shutdown. */
  #untoldOf({ id, meta }: LiveKernel): Entry[] {
    return this.#untold.filter(
      ({ kernel, user, path }) =>
        user === meta.userId && (kernel === id || (path !== '' && path === meta.path)),
    );
  }
}

export function isIntervention({ meta }: LiveKernel, by: User | undefined): by is User {
  return by !== undefined && by.id !== meta.userId;
}

function noteText(intervention: AdminIntervention): string {
  const { at, action } = intervention;
  const when = `on ${formatUtcDay(at)} at ${new Date(at).toISOString().slice(11, 16)} UTC`;
  const what = action === 'interrupt' ? 'a cell of this kernel' : 'this kernel';
  return interventionText(intervention, what, when);
}

export function interventionsFile(folder: string, log: Logger): InterventionsFile {
  return stateFile(join(folder, 'interventions.json'), STORED, (fields) =>
    log.warn(fields, "administrators' earlier actions are not known"),
  );
}
