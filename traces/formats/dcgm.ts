import { createHash } from 'node:crypto';
import { NbosError } from '../../core/errors.ts';
import { NameList } from '../native/interning.ts';
import { type Json, memberAt } from '../tables/json.ts';
import { streamJsonLists } from '../tables/json-stream.ts';
import { badMember, MS_PER_S } from './fields.ts';
import { Samples } from './samples.ts';

/**
 * The importer reads GPU utilisation from the result of a Prometheus range query for this metric.
 */

const METRIC = 'DCGM_FI_DEV_GPU_UTIL';
const MOST_NAMES = 0xffff;
const MOST_SECONDS = 1e11;
/** Prometheus renames the exporter's `pod` label where it adds one of its own. */
const OWNER_LABELS = ['username', 'user', 'exported_pod', 'pod'];

export interface Utilisation {
  readonly samples: Samples;
  /** the pod or user names that `samples.pod` indexes; 0 is an unassigned GPU */
  readonly owners: readonly string[];
}

/**
 * Reads one Prometheus response, or several concatenated ones.
 * @throws NbosError file-corrupt, trace-bad-header, trace-bad-value, trace-empty
 */
export async function readUtilisation(path: string): Promise<Utilisation> {
  const samples = new Samples();
  const owners = new NameList('pods', 0xffffffff);
  const gpus = new NameList('GPUs', MOST_NAMES);
  const onElement = (series: Json, position: number): void => {
    const where = `${path}: data.result[${position}]`;
    const label = (name: string): string => String(memberAt(series, ['metric', name]) ?? '');
    if (![METRIC, ''].includes(label('__name__')))
      badMember(`${where}.metric.__name__`, label('__name__'), METRIC);
    const owner = owners.numberOf(OWNER_LABELS.map(label).find(Boolean) ?? '');
    const gpu = gpus.numberOf(['Hostname', 'UUID', 'gpu', 'GPU_I_ID'].map(label).join('/'));
    const { values } = series;
    if (!Array.isArray(values)) badMember(`${where}.values`, values, 'the samples of query_range');
    for (const [index, sample] of values.entries()) {
      const [seconds = -1, percent = -1] = Array.isArray(sample) ? sample.map(Number) : [];
      if (!(seconds >= 0 && seconds < MOST_SECONDS && percent >= 0 && percent <= 100))
        badMember(
          `${where}.values[${index}]`,
          sample,
          'a time in seconds and a value from 0 to 100',
        );
      samples.pod.push(owner);
      samples.timeMs.push(Math.round(seconds * MS_PER_S));
      samples.gpu.push(gpu);
      samples.value.push(percent);
    }
  };
  const rest = await streamJsonLists(path, { list: 'data.result', many: true, onElement });
  if (rest['status'] === 'error')
    throw new NbosError('file-corrupt', `${path}: Prometheus refused a query: ${rest['error']}`);
  if (samples.pod.length === 0)
    throw new NbosError('trace-empty', `${path} has no samples`, `Check the query for ${METRIC}.`);
  return { samples, owners: owners.names };
}

/** The suffix of a hashed pod name. */
const HASHED = /---[0-9a-f]{8}$/;

/**
 * Returns a function that finds the owner index of a user's server, by pod name or user name.
 * KubeSpawner escapes characters that are illegal in pod names; from version 7 on it adds a hash.
 */
export function ownerFinder(
  owners: readonly string[],
): (user: string, server: string) => number | undefined {
  const numbers = new Map(owners.map((owner, at) => [HASHED.exec(owner)?.[0] ?? owner, at]));
  return (user, server) => {
    const names = server === '' ? [user] : [user, server];
    const escaped = names.map((name) =>
      name.replace(/[^a-z0-9]/gu, (letter) =>
        Array.from(Buffer.from(letter), (byte) => `-${byte.toString(16)}`).join(''),
      ),
    );
    const hash = createHash('sha256').update(user);
    if (server !== '') hash.update(Buffer.of(0xff)).update(server);
    const pods = [names, escaped].map((parts) => `jupyter-${parts.join('--')}`);
    const keys = [`---${hash.digest('hex').slice(0, 8)}`, ...pods, user];
    return keys.map((key) => numbers.get(key)).find((number) => number !== undefined);
  };
}
