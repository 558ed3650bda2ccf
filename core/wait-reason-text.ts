import { MAX_USER_JOBS_PER_GPU } from './allocation/sweep-job-admission.ts';
import type {
  GpuMemoryShortage,
  PlannerWaitCause,
  PreemptionObjection,
  WaitReport,
} from './state/cell-plan-types.ts';

/**
 * The messages that explain why a cell waits for GPUs. Cell notes, the status, `nbos explain` and
 * the web pages all use them. The messages name no other user. They also predict no waiting time,
 * because that depends on when other cells end.
 */

const CAUSES: Readonly<Record<PlannerWaitCause, string>> = {
  'no-gpus': '',
  'running-cells': '',
  paused: 'It gave way to other work, and its GPUs are not available again yet.',
  quota: 'Your other cells have all the GPUs that you may hold at once.',
  policy: "The site's policy lets it wait, although a GPU has room.",
  'in-line': 'There is room for it, and it starts when the queue comes to it.',
  reserved: 'An earlier cell gets its turn first.',
  'out-of-use': 'Its GPU is out of use.',
  'taken-whole': 'A cell or job has asked for the whole GPU.',
  unshareable: 'The GPU cannot be shared.',
  'waiting-cell': 'A cell that waits for more memory holds the rest, and goes first.',
  stuck:
    'Another notebook keeps GPU memory, because its kernel can be neither parked nor restarted without loss.',
  'stuck-growing':
    'Notebooks that cannot give way are on its GPU, and may grow as large as others here. It starts beside them after 30 minutes at the latest, if memory is free. For a small model, ask for a part of a GPU, as with %%gpus 0.1.',
  busy: 'A notebook on its GPU runs a cell without a GPU, and cannot give way yet.',
  'just-used': 'A notebook on its GPU was in use recently, and gives way if it stays idle.',
  crowded:
    'Recently used notebooks fill the memory of its host, so further ones enter one at a time.',
  'sweep-unmeasured': 'It starts once the GPU memory of your previous job has been measured.',
  'sweep-full': `At most ${MAX_USER_JOBS_PER_GPU} of your jobs share one GPU.`,
  'before-move': 'Its notebook moves to another GPU once its variables are saved.',
};

const OBJECTIONS: Readonly<Record<PreemptionObjection, string>> = {
  'under-way': 'A running cell is about to be suspended.',
  'time-slice': 'A running cell may finish its time slice first.',
  'slow-to-park': 'A running cell is slow to suspend, so it gets a longer time slice.',
  'new-host': 'A host is starting for it.',
  'equal-use':
    'You have used about as much GPU time lately as a user who is running, so you take turns.',
  'more-use': 'You have used more GPU time lately than a user who is running.',
  'more-of-share':
    'You have used more of your share of GPU time lately than a user who is running.',
  'own-work': 'Your other cells or jobs have the GPUs.',
  priority: 'You have a lower priority than a user who is running.',
  background: 'A background cell gets only GPUs that would otherwise be idle.',
  prompt: 'Its GPUs are lent out while it waits for you. Respond to ask for them back.',
  'no-ram': 'The host has no room to park the running cells.',
  'own-unparkable': 'No cell is suspended for it, because its own GPU memory cannot be parked.',
  unparkable:
    "Another notebook's cell cannot be suspended, because its GPU memory cannot be parked. It keeps its GPUs until it ends.",
  'no-turns': 'On this cluster, running cells keep their GPUs until they end.',
};

const ORIGINS: Readonly<Record<NonNullable<GpuMemoryShortage['origin']>, string>> = {
  context: 'That is what it takes to start CUDA.',
  repeat:
    'It gets a whole GPU, because the same code failed last time. Changed code does not wait for that.',
  'failed-size':
    'It waits for more GPU memory than this notebook had when it ran out. To try with less, interrupt it and run a smaller cell.',
  sweep: 'That is what a running job of the same program holds.',
  'earlier-size': 'The notebook had that much before it gave way.',
};

/** Who reads an explanation: the cell's owner, or somebody else, such as an administrator. */
export type ExplanationAudience = 'owner' | 'other';

/** The explanations that address the owner, for other readers. */
const FOR_OTHERS: Readonly<Partial<Record<PlannerWaitCause | PreemptionObjection, string>>> = {
  quota: "Its owner's other cells have all the GPUs that the owner may hold at once.",
  'sweep-unmeasured':
    "It starts once the GPU memory of its owner's previous job has been measured.",
  'sweep-full': `At most ${MAX_USER_JOBS_PER_GPU} jobs of one user share one GPU.`,
  'equal-use':
    'Its owner has used about as much GPU time lately as a user who is running, so they take turns.',
  'more-use': 'Its owner has used more GPU time lately than a user who is running.',
  'more-of-share':
    'Its owner has used a larger part of their share of GPU time lately than a user who is running.',
  'own-work': "Its owner's other cells or jobs have the GPUs.",
  priority: 'Its owner has a lower priority than a user who is running.',
  prompt: 'Its GPUs are lent out while it waits for its owner.',
};

export const FREE_GPU_ADVICE =
  'Another GPU is free. To move there with your variables, interrupt this cell and run it again.';

/**
 * Explains a wait in sentences, or returns '' if the cell's position in the queue is explanation
 * enough. `gbText` formats a size that is given in MB.
 */
export function cellWaitText(
  { cause, shortage, objection }: WaitReport,
  gbText: (mb: number) => string,
  reader: ExplanationAudience = 'owner',
): string {
  const figures = shortage === undefined ? [] : shortageText(shortage, gbText);
  const own = reader === 'owner' ? {} : FOR_OTHERS;
  const reasons = [
    own[cause] ?? CAUSES[cause],
    objection && (own[objection] ?? OBJECTIONS[objection]),
  ];
  return [...figures, ...reasons].filter(Boolean).join(' ');
}

function shortageText(
  { needMb, roomMb, totalMb, origin }: GpuMemoryShortage,
  gbText: (mb: number) => string,
): string[] {
  if (needMb <= roomMb) return [];
  if (origin === 'repeat' || origin === 'failed-size') return [ORIGINS[origin]];
  if (gbText(needMb) === gbText(roomMb))
    return [
      `It needs a little more than the ${gbText(roomMb)} of GPU memory that others leave it.`,
    ];
  const left = `others leave it ${gbText(roomMb)} of ${gbText(totalMb)}`;
  return [`It needs ${gbText(needMb)} of GPU memory, and ${left}.`, origin ? ORIGINS[origin] : ''];
}
