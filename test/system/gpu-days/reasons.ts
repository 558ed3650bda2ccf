import * as assert from 'uvu/assert';
import { MAX_USER_JOBS_PER_GPU } from '../../../core/allocation/sweep-job-admission.ts';
import { REPLAN_INTERVAL_MS, SHORT_QUEUE_LENGTH } from '../../../core/cells/replanning.ts';
import { MAX_RANKING_PERIOD_MS } from '../../../core/fair-share/ranking-timer.ts';
import { withMarginMb } from '../../../core/gpus/memory-booking.ts';
import type {
  PlannerWaitCause,
  PreemptionObjection,
  WaitReport,
} from '../../../core/state/cell-plan-types.ts';
import type { Execution } from '../../../core/state/execution.ts';
import { cellWaitText } from '../../../core/wait-reason-text.ts';
import { excuses } from './excuses.ts';

/** The scheduler learns of the driver by readings and heartbeats, so a reason may lag this long. */
const MAX_LAG_MS = 4_000;

/** A notebook as the pretend driver and its own process show it. */
export interface Truth {
  readonly session: number;
  /** the GPU of its process or lease, or -1 */
  readonly gpu: number;
  readonly heldMb: number;
  /** the memory that its running cell was promised */
  readonly promisedMb: number;
  /** `queued`: its cell waits for a GPU or for memory */
  readonly is: 'idle' | 'running' | 'queued';
  /** for how long it has been so */
  readonly forMs: number;
  readonly canLeave: boolean;
}

interface World {
  readonly others: readonly Truth[];
  /** those on the GPU that the reason is about */
  readonly beside: readonly Truth[];
  readonly canPark: boolean;
  readonly timeSliceMs: number;
}

const runs = ({ is }: Truth): boolean => is === 'running';
const someoneRuns = ({ others }: World): boolean => others.some(runs);
const cannotPark = (world: World): boolean => !world.canPark && someoneRuns(world);

/** What must be true for each reason. These days give no ground for the others. */
const GROUNDS: Partial<Record<PlannerWaitCause | PreemptionObjection, (world: World) => boolean>> =
  {
    'running-cells': ({ beside }) => beside.some(runs),
    'waiting-cell': ({ beside }) => beside.some(({ is, heldMb }) => is === 'queued' && heldMb > 0),
    stuck: ({ beside }) => beside.some((each) => !runs(each) && each.heldMb > 0 && !each.canLeave),
    'stuck-growing': ({ beside }) => beside.some((each) => each.heldMb > 0 && !each.canLeave),
    crowded: ({ beside, canPark }) => !canPark && beside.some(({ heldMb }) => heldMb > 0),
    'just-used': ({ beside }) => beside.some((each) => !runs(each) && each.heldMb > 0),
    reserved: ({ others }) => others.some(({ is }) => is === 'queued'),
    'sweep-unmeasured': ({ beside }) => beside.some(runs),
    'sweep-full': ({ beside }) => beside.filter(runs).length >= MAX_USER_JOBS_PER_GPU,
    'no-gpus': someoneRuns,
    'under-way': someoneRuns,
    // A slice ends at the first ranking after its time is over.
    'time-slice': ({ others, timeSliceMs }) =>
      others.some((each) => runs(each) && each.forMs <= timeSliceMs + MAX_RANKING_PERIOD_MS),
    'slow-to-park': someoneRuns,
    'equal-use': someoneRuns,
    'more-use': someoneRuns,
    'own-work': someoneRuns,
    prompt: () => true,
    unparkable: cannotPark,
    'own-unparkable': cannotPark,
  };

/** Compares the reason that each waiting cell's user is given with the true state of the GPUs. */
export class Reasons {
  /** every reason that some user was given */
  static readonly given = new Set<string>();
  /** by session: since when its reason has been false, and whether a long queue excuses that */
  readonly #falseSince = new Map<number, { since: number; isBatched: boolean }>();

  check(
    waits: readonly (readonly [cell: Execution, report: WaitReport])[],
    truths: readonly Truth[],
    site: Pick<World, 'canPark' | 'timeSliceMs'> & { usableOn(gpu: number): number },
  ): void {
    const now = performance.now();
    const before = new Map(this.#falseSince);
    this.#falseSince.clear();
    for (const [{ session }, report] of waits) {
      const { cause, objection, shortage } = report;
      const others = truths.filter((each) => each.session !== session);
      const beside = others.filter(({ gpu }) => shortage === undefined || gpu === shortage.gpu);
      const world = { ...site, others, beside };
      const reasons =
        objection === 'prompt' ? [objection] : [cause, ...(objection ? [objection] : [])];
      const text = cellWaitText(report, (mb) => `${mb} MB`);
      for (const each of reasons) Reasons.given.add(each);
      const isTrue =
        text !== '' &&
        reasons.every((each) => GROUNDS[each]?.(world)) &&
        (shortage === undefined || isRoom(shortage.roomMb, site.usableOn(shortage.gpu), beside));
      if (isTrue) continue;
      const isBatched = cause === 'in-line' && waits.length > SHORT_QUEUE_LENGTH;
      const earlier = before.get(session);
      const since = earlier?.isBatched === isBatched ? earlier.since : now;
      this.#falseSince.set(session, { since, isBatched });
      if (isBatched) excuses.applies({ 'a long queue is served in batches': since === now });
      assert.ok(
        now - since <= (isBatched ? REPLAN_INTERVAL_MS : MAX_LAG_MS),
        `${session} was told "${text}" (${reasons}), but: ${JSON.stringify(others)}`,
      );
    }
  }
}

/** Whether others leave so much: no more than is not held, and no less than is not booked. */
function isRoom(roomMb: number, usableMb: number, beside: readonly Truth[]): boolean {
  const left = (mbOf: (each: Truth) => number): number =>
    Math.max(0, usableMb - beside.reduce((sum, each) => sum + mbOf(each), 0));
  const bookedMb = (each: Truth): number =>
    runs(each) ? Math.max(withMarginMb(each.heldMb), each.promisedMb) : each.heldMb;
  return roomMb <= left(({ heldMb }) => heldMb) && roomMb >= left(bookedMb);
}
