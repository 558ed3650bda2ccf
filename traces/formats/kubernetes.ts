import type { Header } from '../tables/header.ts';
import { type Json, memberAt } from '../tables/json.ts';
import type { ImportContext, Imported, Importer } from './importer.ts';
import { type Head, headOf } from './jobs/headers.ts';
import { importJobs } from './jobs/importer.ts';
import type { JobFormat } from './jobs/known.ts';
import { quantityOf } from './jobs/values.ts';

const BYTES_PER_MB = 1e6;
/** An NVIDIA GPU with MIG has seven compute slices. */
const MIG_SLICES = 7;
const WHOLE_GPU = /^((nvidia|amd)\.com\/gpu(\.shared)?|gpu\.intel\.com\/(i915|xe))$/;

function at(value: unknown, path: string): unknown {
  return memberAt(value, path.split('.'));
}

function listAt(value: unknown, path: string): readonly unknown[] {
  const list = at(value, path);
  return Array.isArray(list) ? list : [];
}

/** Kubernetes timestamps have a fixed format, so they sort correctly as strings. */
function sorted(times: readonly unknown[]): string[] {
  return times.filter((time) => typeof time === 'string').sort();
}

/** The weighted sum of a pod's resource requests; undefined if no container has such a resource. */
function sumOf(pod: Json, weightOf: (resource: string) => number): number | undefined {
  let sum: number | undefined;
  for (const container of listAt(pod, 'spec.containers')) {
    // A missing request defaults to the limit.
    const [limits, requests] = ['limits', 'requests'].map((of) => at(container, `resources.${of}`));
    for (const [name, amount] of Object.entries({ ...(limits as Json), ...(requests as Json) }))
      if (weightOf(name) > 0) sum = (sum ?? 0) + weightOf(name) * quantityOf(String(amount));
  }
  return sum;
}

function gpusOf(resource: string): number {
  const slices = /^nvidia\.com\/mig-(\d)g\./.exec(resource)?.[1];
  return slices === undefined ? Number(WHOLE_GPU.test(resource)) : Number(slices) / MIG_SLICES;
}

function startOf(pod: Json): unknown {
  const phase = at(pod, 'status.phase');
  const starts = listAt(pod, 'status.containerStatuses').flatMap((status) =>
    ['lastState.terminated', 'state.terminated', 'state.running'].map((state) =>
      at(status, `${state}.startedAt`),
    ),
  );
  // A container that was lost with its node has no start time, or one in 1970.
  const created = String(at(pod, 'metadata.creationTimestamp'));
  const [first] = sorted(starts).filter((time) => time >= created);
  return first ?? (phase === 'Pending' ? undefined : at(pod, 'status.startTime'));
}

function endOf(pod: Json): unknown {
  if (!['Succeeded', 'Failed'].includes(String(at(pod, 'status.phase')))) return undefined;
  const statuses = listAt(pod, 'status.containerStatuses');
  const ends = sorted(statuses.map((status) => at(status, 'state.terminated.finishedAt')));
  // An evicted pod has no container statuses, so use the last change of its conditions.
  const changes = listAt(pod, 'status.conditions').map((each) => at(each, 'lastTransitionTime'));
  return sorted([startOf(pod), ...(ends.length > 0 ? ends : changes)]).at(-1);
}

/** A pod as a row of a table of jobs. */
const COLUMNS: Readonly<Record<string, (pod: Json) => unknown>> = {
  pod: (pod) => `${at(pod, 'metadata.namespace')}/${at(pod, 'metadata.name')}`,
  user: (pod) =>
    memberAt(pod, ['metadata', 'annotations', 'hub.jupyter.org/username']) ??
    at(pod, 'metadata.namespace'),
  creationTimestamp: (pod) => at(pod, 'metadata.creationTimestamp'),
  startedAt: startOf,
  finishedAt: endOf,
  gpus: (pod) => sumOf(pod, gpusOf) ?? 0,
  cpu: (pod) => sumOf(pod, (name) => Number(name === 'cpu')),
  memory: (pod) => sumOf(pod, (name) => Number(name === 'memory') / BYTES_PER_MB),
  priority: (pod) => at(pod, 'spec.priority'),
};

const PODS: JobFormat = {
  title: 'Kubernetes: kubectl get pods --all-namespaces -o json',
  columns: {
    id: 'pod',
    user: 'user',
    submit: 'creationTimestamp',
    start: 'startedAt',
    end: 'finishedAt',
    gpus: 'gpus',
    cpus: 'cpu',
    memory: 'memory',
    priority: 'priority',
  },
  mayLack: true,
  hasOpenEnds: true,
  mayRepeat: true,
};

function isPodList({ headers: [header] }: Head): boolean {
  return (
    header?.names.includes('metadata.creationTimestamp') === true &&
    header.names.includes('spec.containers')
  );
}

async function read(context: ImportContext): Promise<Imported> {
  const [found] = (await headOf(context.path, { list: context.options.jsonList })).headers;
  const members = Object.values(COLUMNS);
  const header: Header | undefined =
    found?.json === undefined
      ? found
      : { ...found, names: Object.keys(COLUMNS), member: (pod, column) => members[column]!(pod) };
  return importJobs(context, PODS, header);
}

export const kubernetes: Importer = {
  format: 'kubernetes',
  title: PODS.title,
  tells: isPodList,
  read,
};
