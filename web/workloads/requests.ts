import { effect, signal } from '@preact/signals';
import type {
  ChangeWorkloadRequest,
  StartWorkloadRequest,
  SyntheticTraceRequest,
  TraceCheck,
  TraceFile,
  Workload,
} from '../../live/protocol/api/workload-types.ts';
import { pageConnection } from '../page-connection.ts';
import { traceNameFromFileName } from './derive-names.ts';

export const workloadList = signal<readonly Workload[]>([]);
export const traceList = signal<readonly TraceFile[]>([]);
/** name of the trace replay (workload) whose details are shown; '' for none */
export const shownWorkloadName = signal('');
export const shownWorkload = signal<Workload | undefined>(undefined);
/** error message of the last request; '' if it succeeded */
export const lastRequestError = signal('');
/** result of `nbos trace check` for the chosen trace; a status string until it arrives */
export const traceCheckResult = signal<TraceCheck | string>('');

/** Keeps the list of workloads and the shown one up to date. Returns a function that ends this. */
export function watchWorkloads(): () => void {
  const stopList = pageConnection().watch<Workload[]>('workloads', ({ value: all = [] }) => {
    workloadList.value = all;
    // Show the newest workload unless an existing one is selected.
    if (!all.some(({ name }) => name === shownWorkloadName.peek()))
      shownWorkloadName.value = all.at(-1)?.name ?? '';
  });
  const stopShown = effect(() => {
    const { value: name } = shownWorkloadName;
    if (name === '') shownWorkload.value = undefined;
    else
      return pageConnection().watch<Workload>(`workload:${name}`, ({ value, error }) => {
        shownWorkload.value = error === '' ? value : undefined;
      });
    return undefined;
  });
  return () => {
    stopList();
    stopShown();
  };
}

function at(name: string): string {
  return `nbos/workloads/${encodeURIComponent(name)}`;
}

/** Sends a request. Returns undefined when the gateway refuses it; `lastRequestError` then says why. */
async function ask<T>(method: string, path: string, body?: object): Promise<T | undefined> {
  const isFile = body instanceof Blob;
  const sent = isFile ? body : JSON.stringify(body);
  const answer = await fetch(path, {
    method,
    ...(body === undefined ? {} : { body: sent }),
  }).catch(() => undefined);
  const told = await answer?.json().catch(() => undefined);
  const isTaken = answer !== undefined && (answer.ok || answer.status === 422);
  const { message = 'The gateway is not responding.', reason = '' } = told ?? {};
  lastRequestError.value = isTaken ? '' : reason ? `${message}. ${reason}` : message;
  return isTaken ? (told as T) : undefined;
}

/** Asks the gateway to start replaying a trace. Resolves with false if the request fails. */
export async function requestWorkloadStart(wanted: StartWorkloadRequest): Promise<boolean> {
  const workload = await ask<Workload>('POST', 'nbos/workloads', wanted);
  if (workload === undefined) return false;
  shownWorkloadName.value = workload.name;
  if (!workloadList.value.some(({ name }) => name === workload.name))
    workloadList.value = [...workloadList.value, workload];
  return true;
}

/** Asks the gateway to pause, resume, stop or change the speed of a trace replay. */
export async function requestWorkloadChange(
  name: string,
  wanted: ChangeWorkloadRequest,
): Promise<void> {
  const before = workloadList.value;
  const changed = await ask<Workload>('PATCH', at(name), wanted);
  // A list that the gateway has pushed meanwhile may be newer than this answer.
  if (changed === undefined || workloadList.value !== before) return;
  workloadList.value = workloadList.value.map((each) => (each.name === name ? changed : each));
}

export async function requestWorkloadRemoval(name: string): Promise<void> {
  await ask('DELETE', at(name));
}

/**
 * Fetches the trace list. Avoids `ask`, which would show an error for a request the user never
 * made.
 */
export async function refreshTraceList(): Promise<void> {
  const answer = await fetch('nbos/traces').catch(() => undefined);
  if (answer?.ok) traceList.value = (await answer.json()) as TraceFile[];
}

function trace(name: string): string {
  return `nbos/traces/${encodeURIComponent(name)}`;
}

async function checked(answer: Promise<TraceCheck | undefined>): Promise<boolean> {
  traceCheckResult.value = 'Checking the trace …';
  traceCheckResult.value = (await answer) ?? '';
  return typeof traceCheckResult.value !== 'string' && traceCheckResult.value.usable;
}

export function requestTraceCheck(name: string): Promise<boolean> {
  return checked(ask('GET', `${trace(name)}/check`));
}

/**
 * Uploads a trace file. Resolves with the trace's name, or undefined if it was refused or unusable.
 */
export async function uploadTrace(file: File, columns: string): Promise<string | undefined> {
  const name = traceNameFromFileName(file.name);
  const query = columns === '' ? '' : `?${new URLSearchParams({ columns })}`;
  const isUsable = await checked(ask('PUT', trace(name) + query, file));
  await refreshTraceList();
  return isUsable ? name : undefined;
}

export async function requestSyntheticTrace(
  name: string,
  wanted: SyntheticTraceRequest,
): Promise<boolean> {
  const isUsable = await checked(ask('POST', trace(name), wanted));
  await refreshTraceList();
  return isUsable;
}
