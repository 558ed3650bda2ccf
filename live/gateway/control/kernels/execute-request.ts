import { z } from 'zod';
import {
  copyVector,
  defaultResourcesForGpus,
  type ResourceVector,
  ZERO_RESOURCES,
} from '../../../../core/state/resources.ts';
import { isFromGuestClient } from '../../../protocol/jupyter/guest-client-metadata.ts';
import { BUFFER_OVERHEAD_BYTES, type JupyterMessage } from '../../../protocol/jupyter/message.ts';
import type { KernelMeta, SubmitEntry } from '../../../protocol/log/entries.ts';
import {
  HISTORY_COMMAND_PRECHECK,
  historyCommandOf,
  restoreArgumentsOf,
} from '../../../protocol/log/undo-history-command.ts';
import { isBetweenCellGpuRequest } from '../../../protocol/wire/between-cell-gpu.ts';
import { parseSchedulingHints, type SchedulingHints } from './scheduling-hints.ts';

/** The fields of an execute_request's content that the gateway reads. */

interface Wanted {
  code?: unknown;
  silent?: unknown;
  store_history?: unknown;
  stop_on_error?: unknown;
  user_expressions?: object | null;
}

/** A request's scheduling hints, from its code and its metadata. The metadata takes precedence. */
export function schedulingHintsOf({
  content,
  metadata,
}: Pick<SubmitEntry, 'content' | 'metadata'>): SchedulingHints {
  const request = parse(content) as Wanted;
  if (!countsAsCell(request)) return { gpus: 0, notes: [] };
  const hints = parseSchedulingHints(typeof request.code === 'string' ? request.code : '');
  const { gpus, background } = nbosOf(parse(metadata)) as { gpus?: unknown; background?: unknown };
  if (typeof gpus === 'number' && gpus >= 0) hints.gpus = gpus;
  if (background === true) hints.background = true;
  return hints;
}

/** The resources that a cell holds while it runs. `usual` is its notebook's default. */
export function cellResourcesOf(
  usual: Readonly<ResourceVector>,
  hints: SchedulingHints,
): ResourceVector {
  if (hints.isOnlyMagic) return copyVector(ZERO_RESOURCES);
  return hints.gpus === undefined ? copyVector(usual) : resourcesOfGpus(hints.gpus);
}

/** The resources for a number of GPUs. Below 1 it is a share of a GPU; above 1 it is rounded up. */
export function resourcesOfGpus(gpus: number): ResourceVector {
  if (gpus === 0) return copyVector(ZERO_RESOURCES);
  return defaultResourcesForGpus(
    Math.max(1, Math.round((gpus > 1 ? Math.ceil(gpus) : gpus) * 1000)),
  );
}

/** Silent requests, and those without history, get no execution count and no GPUs. */
function countsAsCell({ silent, store_history: stored }: Wanted): boolean {
  return silent !== true && stored !== false;
}

/** Whether an execute_request gets an execution count: it is not silent, and is kept in history. */
export function hasExecutionCount(submit: Pick<SubmitEntry, 'content'>): boolean {
  return countsAsCell(parse(submit.content) as Wanted);
}

/** Whether a request is no job, and runs nothing but its code. */
export function runsOnlyItsCode({ content, metadata }: Pick<SubmitEntry, 'content' | 'metadata'>) {
  const { user_expressions: expressions } = parse(content) as Wanted;
  return !('job' in nbosOf(parse(metadata))) && Object.keys(expressions ?? {}).length === 0;
}

/** The fields that mark background cells and jobs in the scheduler's events. */
export function fairShareFieldsOf(submit: SubmitEntry): { background?: true; isJob?: true } {
  const { background } = nbosOf(parse(submit.metadata)) as { background?: unknown };
  const isBackground = isBetweenCellGpuRequest(submit)
    ? background === true
    : schedulingHintsOf(submit).background;
  return {
    ...(isBackground && { background: true }),
    ...((nbosOf(parse(submit.metadata)) as { job?: unknown }).job === true && { isJob: true }),
  };
}

/**
 * Whether the user has asked that the cell shares no GPU. An explicit fraction always shares. So
 * does one GPU with `sharesGpu` in the metadata, as replayed cells ask for.
 */
export function wantsWholeGpus({ wholeGpus }: KernelMeta, submit: SubmitEntry): boolean {
  const { gpus = 0 } = schedulingHintsOf(submit);
  if (gpus === 1 && jobSharingOf(submit) !== undefined) return false;
  return gpus >= 1 || (gpus === 0 && wholeGpus === true);
}

/** The scheduler's fields for a job that shares its GPU; undefined for other requests. */
export function jobSharingOf({ metadata }: SubmitEntry): { sweep?: string } | undefined {
  const { sharesGpu, sweep } = nbosOf(parse(metadata)) as Record<string, unknown>;
  if (sharesGpu !== true) return undefined;
  return typeof sweep === 'string' ? { sweep: sweep.slice(0, 64) } : {};
}

/** The approximate size of a whole request. */
export function requestBytes(request: SubmitEntry | JupyterMessage): number {
  const { header, metadata, content, buffers } = request;
  let bytes = header.length + metadata.length + content.length;
  for (const { length } of buffers) bytes += length + BUFFER_OVERHEAD_BYTES;
  return bytes;
}

/** Whether cells behind this one are not run when it fails. */
export function stopsOnError(submit: Pick<SubmitEntry, 'content'>): boolean {
  return (parse(submit.content) as Wanted).stop_on_error !== false;
}

function parse(text: string): object {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === 'object' && value !== null ? value : {};
  } catch {
    return {};
  }
}

/** Whether a person is watching. Batch clients send no notebook cell metadata. */
export function isInteractive(submit: SubmitEntry): boolean {
  const metadata = parse(submit.metadata) as Record<string, unknown>;
  return 'cellId' in metadata || 'deletedCells' in metadata || 'notices' in nbosOf(metadata);
}

/** Whether a notebook shows the cell. A guest, such as `nbos exec`, fetches its outputs itself. */
export function isShownInNotebook(submit: SubmitEntry): boolean {
  return isInteractive(submit) && hasExecutionCount(submit) && !isFromGuestClient(submit);
}

function nbosOf({ nbos }: { nbos?: unknown }): object {
  return typeof nbos === 'object' && nbos !== null ? nbos : {};
}

/** Source of the cell, and its id in the notebook where the client sends it. */
export function cellSourceOf(submit: SubmitEntry): { code: string; cellId: string } {
  const { code } = parse(submit.content) as Wanted;
  const { cellId } = parse(submit.metadata) as { cellId?: unknown };
  return {
    code: typeof code === 'string' ? code : '',
    cellId: typeof cellId === 'string' ? cellId : '',
  };
}

/** The notebook that a `%restore … from NOTEBOOK` names. Undefined for any other request. */
export function notebookToRestoreFrom(submit: SubmitEntry): string | undefined {
  if (!HISTORY_COMMAND_PRECHECK.test(submit.content) || !hasExecutionCount(submit))
    return undefined;
  const command = historyCommandOf(cellSourceOf(submit).code);
  const given = command && restoreArgumentsOf(command);
  return given?.isNotebook ? given.source : undefined;
}

/** For a request that is sent again: msg_id of the cell behind which it was first sent, or ''. */
export function precedingMessageId({ metadata }: Pick<SubmitEntry, 'metadata'>): string {
  const { behind } = nbosOf(parse(metadata)) as { behind?: unknown };
  return typeof behind === 'string' ? behind : '';
}

/** Whether the request is that of a job which starts again when its host is lost. */
export function isJobWithRetries({ metadata }: SubmitEntry): boolean {
  return (nbosOf(parse(metadata)) as { hasRetries?: unknown }).hasRetries === true;
}

/** A type or least size of GPU in a client's request. */
export const GPU_TYPE_SCHEMA = z
  .string()
  .trim()
  .regex(/^[\w .()/-]{0,100}$/, 'expected a type or size of GPU, such as A100 or 40GB');

/** The time limit in the request of a job's cell, which is its estimate; -1 if it has none. */
export function jobEstimateMsOf(submit: SubmitEntry): number {
  const { timeMs } = nbosOf(parse(submit.metadata)) as { timeMs?: unknown };
  return Number.isSafeInteger(timeMs) ? (timeMs as number) : -1;
}
