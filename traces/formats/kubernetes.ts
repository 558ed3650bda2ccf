import type { Header } from '../tables/header.ts';
import { type JsonObject, memberAt } from '../tables/json.ts';
import { MAX_GPUS } from './gpu-and-time-fields.ts';
import { type GpuNameWarningCode, migShare, warnOfGpuName } from './gpu-names.ts';
import {
  GpusPerResourceUnit,
  mayBeGpu,
  roundToThousandths,
  unknownResourceError,
} from './gpu-resources.ts';
import type { ImportContext, Importer, ImportResult } from './importer.ts';
import { parseKubernetesQuantity } from './jobs/field-readers.ts';
import { type FileHead, readFileHead } from './jobs/headers.ts';
import { importJobs } from './jobs/importer.ts';
import type { JobFormat } from './jobs/known-formats.ts';

const BYTES_PER_MB = 1e6;
const WHOLE_GPU = /^((nvidia|amd)\.com\/gpu|gpu\.intel\.com\/(i915|xe))$/;
/** A resource that is named after its GPU, such as nvidia.com/a100 or nvidia.com/rtx-3090. */
const GPU_MODEL =
  /^(nvidia|amd)\.com\/(.*[-_])?(([abhklptv]|g[abhpv]|mi)\d+[a-z]?([-_]|$)|rtx|gtx|tesla|titan|quadro)/i;
const CLAIMS = 'spec.resourceClaims';
const STANDARD_RESOURCE = /^(cpu|memory|ephemeral-storage|hugepages-.*)$/;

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

/** A container's requests by resource. A missing request defaults to the limit. */
function requestsOf(container: unknown): [resource: string, amount: number][] {
  const [limits, requests] = ['limits', 'requests'].map((of) => at(container, `resources.${of}`));
  const all = Object.entries({ ...(limits as JsonObject), ...(requests as JsonObject) });
  return all.map(([name, amount]) => [name, parseKubernetesQuantity(String(amount))]);
}

/**
 * Sums the containers' resource requests, each multiplied by `weightOf(resource)`. Undefined if no
 * container requests a resource with a positive weight.
 */
function sumOf(
  containers: readonly unknown[],
  weightOf: (resource: string) => number,
): number | undefined {
  let sum: number | undefined;
  for (const [name, amount] of containers.flatMap(requestsOf))
    if (weightOf(name) > 0) sum = (sum ?? 0) + weightOf(name) * amount;
  return sum;
}

/**
 * How many GPUs one unit of a Kubernetes resource counts as, and which warning to give, if any.
 * Undefined for a resource of unknown size, such as nvidia.com/gpu.shared.
 */
function meaningOf(
  resource: string,
  stated: GpusPerResourceUnit,
): { gpus: number; remark?: GpuNameWarningCode } | undefined {
  const gpus = stated.gpusPerUnit(resource);
  if (gpus !== undefined) return { gpus };
  if (STANDARD_RESOURCE.test(resource)) return { gpus: 0 };
  if (WHOLE_GPU.test(resource)) return { gpus: 1 };
  if (resource.endsWith('.shared')) return undefined;
  const slice = migShare(resource);
  if (slice !== undefined) return { gpus: slice, remark: 'gpu-mig' };
  return GPU_MODEL.test(resource) ? { gpus: 1, remark: 'gpu-by-model' } : undefined;
}

/**
 * A pod's GPU count: the sum over its containers and sidecars, or the request of its largest init
 * container if that is higher, and its resource claims.
 */
function gpusOf(pod: JsonObject, stated: GpusPerResourceUnit): number {
  const inits = listAt(pod, 'spec.initContainers');
  const sidecars = inits.filter((init) => at(init, 'restartPolicy') === 'Always');
  const phases = [[...listAt(pod, 'spec.containers'), ...sidecars], ...inits.map((init) => [init])];
  const weightOf = (name: string): number => meaningOf(name, stated)?.gpus ?? 0;
  const requested = phases.reduce((max, phase) => Math.max(max, sumOf(phase, weightOf) ?? 0), 0);
  return roundToThousandths(requested + listAt(pod, CLAIMS).length * weightOf(CLAIMS));
}

/** The names of all resources that a pod asks for, separated by spaces. */
function resourcesOf(pod: JsonObject): string {
  const containers = [...listAt(pod, 'spec.containers'), ...listAt(pod, 'spec.initContainers')];
  const names = containers
    .flatMap(requestsOf)
    .flatMap(([name, amount]) => (amount === 0 ? [] : name));
  if (listAt(pod, CLAIMS).length > 0) names.push(CLAIMS);
  return [...new Set(names)].join(' ');
}

function startOf(pod: JsonObject): unknown {
  const phase = at(pod, 'status.phase');
  const starts = listAt(pod, 'status.containerStatuses').flatMap((status) =>
    ['lastState.terminated', 'state.terminated', 'state.running'].map((state) =>
      at(status, `${state}.startedAt`),
    ),
  );
  // After a container restart, count from the pod's start time: a container status shows only the
  // last two runs, but the pod holds its GPUs through all restarts.
  if (listAt(pod, 'status.containerStatuses').some((each) => Number(at(each, 'restartCount')) > 0))
    starts.push(at(pod, 'status.startTime'));
  // Ignore start times before the pod's creation: a container that was lost with its node reports
  // no start time, or a time in 1970.
  const created = String(at(pod, 'metadata.creationTimestamp'));
  const [first] = sorted(starts).filter((time) => time >= created);
  return first ?? (phase === 'Pending' ? undefined : at(pod, 'status.startTime'));
}

function endOf(pod: JsonObject): unknown {
  if (!['Succeeded', 'Failed'].includes(String(at(pod, 'status.phase')))) return undefined;
  const statuses = listAt(pod, 'status.containerStatuses');
  const ends = sorted(statuses.map((status) => at(status, 'state.terminated.finishedAt')));
  // An evicted pod has no container statuses, so use the last change of its conditions.
  const changes = listAt(pod, 'status.conditions').map((each) => at(each, 'lastTransitionTime'));
  return sorted([startOf(pod), ...(ends.length > 0 ? ends : changes)]).at(-1);
}

/** For each column of the job table, the function that extracts its value from a pod's JSON. */
const COLUMNS: Readonly<Record<string, (pod: JsonObject, stated: GpusPerResourceUnit) => unknown>> =
  {
    pod: (pod) => `${at(pod, 'metadata.namespace')}/${at(pod, 'metadata.name')}`,
    user: (pod) =>
      memberAt(pod, ['metadata', 'annotations', 'hub.jupyter.org/username']) ??
      at(pod, 'metadata.namespace'),
    creationTimestamp: (pod) => at(pod, 'metadata.creationTimestamp'),
    startedAt: startOf,
    finishedAt: endOf,
    gpus: gpusOf,
    resources: resourcesOf,
    cpu: (pod) => sumOf(listAt(pod, 'spec.containers'), (name) => Number(name === 'cpu')),
    memory: (pod) =>
      sumOf(listAt(pod, 'spec.containers'), (name) => Number(name === 'memory') / BYTES_PER_MB),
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
  gpusOf(_header, positionOf, { notes, resources: stated }) {
    const [gpus, resources] = [positionOf('gpus'), positionOf('resources')];
    return (row) => {
      const count = row.number(gpus, 0, MAX_GPUS);
      for (const name of row.text(resources).split(' ').filter(Boolean)) {
        const meaning = meaningOf(name, stated);
        if (meaning === undefined && mayBeGpu(name, count))
          throw unknownResourceError(name, row.where(resources));
        const remark = meaning === undefined ? 'resource-ignored' : meaning.remark;
        if (remark !== undefined) warnOfGpuName(notes, remark, name, row.where(resources));
      }
      return count;
    };
  },
};

function isPodList({ headers: [header] }: FileHead): boolean {
  return (
    header?.names.includes('metadata.creationTimestamp') === true &&
    header.names.includes('spec.containers')
  );
}

async function read(context: ImportContext): Promise<ImportResult> {
  const [found] = (await readFileHead(context.path, { list: context.options.jsonList })).headers;
  const members = Object.values(COLUMNS);
  const stated = new GpusPerResourceUnit(context.options.gpuTres);
  const header: Header | undefined =
    found?.json === undefined
      ? found
      : {
          ...found,
          names: Object.keys(COLUMNS),
          member: (pod, column) => members[column]!(pod, stated),
        };
  return importJobs(context, PODS, header);
}

/** The importer for the output of `kubectl get pods -o json`. Each pod is read as one job. */
export const kubernetesImporter: Importer = {
  format: 'kubernetes',
  title: PODS.title,
  recognizes: isPodList,
  read,
};
