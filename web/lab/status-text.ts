import { gpusText } from '../../core/number-text.ts';
import { isNotebookStalled } from '../../core/status/notebook-state.ts';
import { stateLabel } from '../../core/status/state-labels.ts';
import { INTERVENTION_VERBS } from '../../live/protocol/api/admin-interventions.ts';
import type { NotebookStatus, ProcessCrash } from '../../live/protocol/api/notebook-status.ts';
import { SAVING_LABELS, savingBadge } from '../../live/protocol/api/saving-status.ts';

/** This file builds the texts of the toolbar button, its tooltip and its menu. */

const BRIEF_CHARS = 32;
export const CRASHED = 'Crashed';

function sizeText(mb: number): string {
  if (mb < 1) return 'under 1 MB';
  return mb < 1000 ? `${Math.round(mb)} MB` : `${(mb / 1000).toFixed(1)} GB`;
}

function memoryText({ mb, ofMb }: NonNullable<NotebookStatus['gpuMemory']>): string {
  // Divide by 1024 as nvidia-smi does, so that an 80 GB GPU shows as 80.
  return `${(mb / 1024).toFixed(1)}${ofMb === null ? '' : ` of ${Math.round(ofMb / 1024)}`} GB`;
}

function capitalized(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

function hoursText(hours: number): string {
  return String(Number(hours.toFixed(hours < 1 ? 2 : 1)));
}

/** Chooses the colour of the toolbar button's status dot: holding GPUs, waiting, or neither. */
export function statusDotKind(status: NotebookStatus): 'holds' | 'waits' | 'none' {
  if (isNotebookStalled(status.notebookState)) return 'waits';
  return status.gpus.held > 0 ? 'holds' : 'none';
}

/** JupyterLab itself shows whether a kernel runs or idles, so the button then shows its GPUs. */
function buttonText(status: NotebookStatus): string {
  const { held, asked, each, isShared } = status.gpus;
  const state = status.notebookState;
  if (isNotebookStalled(state)) return stateLabel(state, asked);
  if (held > 0) return isShared ? 'On a shared GPU' : `Holding ${gpusText(held)}`;
  if (state.is !== 'running' && state.is !== 'idle' && state.is !== 'parked')
    return stateLabel(state);
  return state.is === 'running' || each === 0 ? 'No GPU' : `${gpusText(each)} on demand`;
}

/** The start of a pin's reason, such as "sock: socket". The tooltip and the menu have all of it. */
function briefly(reason: string): string {
  const start = reason
    .split(': ', 2)
    .join(': ')
    .replace(/ of type \S+$/, '');
  return start.length > BRIEF_CHARS ? `${start.slice(0, BRIEF_CHARS - 1).trimEnd()}…` : start;
}

function savedText({ state, variables }: NotebookStatus): string {
  const { replicated, unsaved, pin, saving, caveats } = variables;
  if (saving?.state === 'pinned') return state === 'hibernated' ? '' : SAVING_LABELS.pinned;
  // A lag ends by itself.
  if (saving?.state === 'lagging') return '';
  const mark = saving && savingBadge(saving, caveats ?? []);
  if (saving !== undefined) return mark === undefined ? '' : SAVING_LABELS[mark.state];
  // Fall back to the older status fields: gateways of version 0.2 do not send `saving`.
  if (!replicated) return '';
  if (pin !== '') return 'Pinned';
  return unsaved.length > 0 ? 'Partly saved' : '';
}

/** The text segments of the toolbar button, most important first. */
export function statusButtonSegments(status: NotebookStatus): string[] {
  const { gpuMemory, hours, intervention } = status;
  const saved = status.loss ? 'Cell lost' : status.crash ? CRASHED : savedText(status);
  const max = hours.left === null ? '' : ` of ${hoursText(hours.used + hours.left)}`;
  return [
    buttonText(status),
    status.holdsUp ? `${status.holdsUp} waiting for you` : '',
    intervention
      ? capitalized(`${INTERVENTION_VERBS[intervention.action]} by ${intervention.by}`)
      : '',
    ...(gpuMemory === null ? [] : [`${memoryText(gpuMemory)}${gpuMemory.parked ? ' parked' : ''}`]),
    saved,
    // A segment of its own, so that a narrow toolbar hides only the reason.
    saved === SAVING_LABELS.pinned ? briefly(status.variables.pin) : '',
    saved === CRASHED && status.crash!.lost[0] ? `lost ${briefly(status.crash!.lost[0])}` : '',
    hours.left === 0 ? 'No GPU-hours left' : `${hoursText(hours.used)}${max} h`,
    status.memory ? `RAM ${sizeText(status.memory.mb)}` : '',
  ].filter(Boolean);
}

/** The sentences of the tooltip and the menu. */
export function statusDetailLines(status: NotebookStatus): string[] {
  const { gpuMemory, hours } = status;
  const where = gpuMemory?.parked ? ', parked in host memory' : '';
  const left = hours.left === null ? '' : `, ${hoursText(hours.left)} left`;
  return [
    stateSentence(status),
    ...(status.holdsUp ? [holdsUpSentence(status.holdsUp)] : []),
    ...(status.intervention ? [status.intervention.text] : []),
    ...(status.keepsRunning ? ['Cells keep running when you leave.'] : []),
    ...(status.loss ? [status.loss] : []),
    ...(gpuMemory === null ? [] : [`GPU memory: ${memoryText(gpuMemory)}${where}.`]),
    ...(status.memory ? [ramSentence(status.memory)] : []),
    ...(status.crash ? crashSentences(status.crash) : savedSentences(status)),
    `Your GPU-hours in 7 days: ${hoursText(hours.used)} used${left}.`,
  ];
}

function holdsUpSentence(count: number): string {
  const who = count === 1 ? 'Another notebook or job waits' : `${count} notebooks or jobs wait`;
  return `${who} for your GPU memory, which cannot be moved. Delete the value that pins this notebook, or restart its kernel.`;
}

function ramSentence({ mb, userMb, mostMb }: NonNullable<NotebookStatus['memory']>): string {
  const max = mostMb > 0 ? ` of ${sizeText(mostMb)}` : '';
  const all = userMb > 0 ? `, ${sizeText(userMb)}${max} for all your work` : '';
  return `RAM: ${sizeText(mb)} for this notebook${all}.`;
}

function stateSentence({ state, reason, host, gpus, slept }: NotebookStatus): string {
  if (reason !== '') return capitalized(reason);
  const why = slept === undefined ? '' : `Hibernated because ${slept.reason}. `;
  if (state === 'hibernated') return `${why}The next cell wakes this kernel with its variables.`;
  if (state === 'starting') return 'The kernel is starting.';
  const on = host === '' ? '' : ` on ${host}`;
  if (gpus.isShared) return `A cell is running${on}. Other notebooks may use the same GPU.`;
  if (gpus.held > 0) return `This notebook holds ${gpusText(gpus.held)}${on}.`;
  if (state === 'running') return `A cell is running${on} without a GPU.`;
  return `Idle${on}. Other notebooks can use its GPU meanwhile.`;
}

function savedSentences({ state, variables }: NotebookStatus): string[] {
  const { replicated, bytes, unsaved, saving, caveats, losses, leftovers } = variables;
  const [pin = ''] = losses ?? [];
  if (!replicated) return ['Only the variables of Python kernels are saved.'];
  const others = (caveats ?? []).filter((each) => each !== pin);
  const isInCell = state === 'running' || state === 'suspended';
  const when = isInCell && saving?.state !== 'lagging' ? ', as they were before this cell' : '';
  return [
    `Saved variables: ${sizeText(bytes / 1e6)}${when}.`,
    ...(saving?.state === 'verifying' ? [`All ${saving.reason}.`] : []),
    ...(saving?.state === 'unverified' ? [`Not verified: ${saving.reason}.`] : []),
    ...(saving?.state === 'incomplete' ? [`Could not be loaded: ${saving.reason}.`] : []),
    ...(pin === '' ? [] : pinSentences(pin, state)),
    ...(others.length > 0 ? [`A new process may differ: ${others.join('; ')}.`] : []),
    ...(leftovers ? leftoverSentences(leftovers) : []),
    ...unsaved.filter((each) => each !== pin).map((each) => `Not saved: ${each}.`),
  ];
}

function crashSentences({ exit, lost }: ProcessCrash): string[] {
  return [
    `The kernel's process has died (${exit}).`,
    ...lost.map((each) => `Lost: ${each}.`),
    'The next cell has your saved variables, and says what is missing.',
  ];
}

function leftoverSentences(leftovers: readonly string[]): string[] {
  return [
    `Left over from a cell: ${leftovers.join('; ')}.`,
    'A leftover may give way ten minutes after its last use. Running its cell again makes it again.',
  ];
}

function pinSentences(pin: string, state: NotebookStatus['state']): string[] {
  if (state === 'hibernated') return [`Lost in hibernation: ${pin}.`];
  return [
    `Pinned to its host: ${pin}.`,
    'This works as usual, and keeps the kernel awake on its host. A crash loses it.',
  ];
}
