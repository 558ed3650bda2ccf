import { readdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { writeFileAtomically } from '../../../util/files/atomic-write.ts';
import { parseVersionedJson } from '../../../util/files/format-version.ts';

export const VERDICTS_FORMAT = 1;
const FILE = 'parking-trials.json';

/**
 * The name of the file's list for each kind of trial. `exportable` is the second half of the
 * parking trial.
 */
const LISTS = { parking: 'verdicts', exportable: 'exportable', 'stand-in': 'standIn' } as const;
export type TrialKind = keyof typeof LISTS;

/** What a verdict holds for. A change of any of these needs a new trial. */
export interface TrialConditions {
  readonly driver: string;
  readonly model: string;
  readonly kernels: 'processes' | 'containers';
  /** the hash of the libcuda.so.1 stand-in; set only for the stand-in's trial */
  readonly library?: string;
}

/** `trying` is written before the driver is asked to park, and stays if the host hangs then. */
export interface StoredVerdict extends TrialConditions {
  readonly state: 'trying' | 'passed' | 'failed';
  readonly reason?: string;
  /** When the state was written, in ms since the epoch. */
  readonly at: number;
}

export const UNFINISHED_TRIAL_REASON = 'its trial never ended, so the driver may hang';
/** A trial that was begun more recently may still be under way. */
const RUNNING_MS = 30_000;

/** Whether a verdict keeps parking off, as seen from outside the agent. */
export function isFailedVerdict({ state, at }: StoredVerdict): boolean {
  return state === 'failed' || (state === 'trying' && Date.now() - at > RUNNING_MS);
}

/**
 * The verdicts in a host's directory. A missing or damaged file has none, so the trial is repeated.
 * @throws NbosError format-version
 */
export async function readGpuTrialVerdicts(
  folder: string,
  kind: TrialKind = 'parking',
): Promise<StoredVerdict[]> {
  const path = join(folder, FILE);
  const text = await readFile(path, 'utf8').catch(() => '');
  const stored = parseVersionedJson(path, text, VERDICTS_FORMAT) as
    | Record<string, unknown>
    | undefined;
  const list = stored?.[LISTS[kind]];
  return Array.isArray(list) ? list.filter((each) => each?.state) : [];
}

export function verdictAppliesTo(
  verdict: StoredVerdict,
  { driver, model, kernels }: TrialConditions,
): boolean {
  return verdict.driver === driver && verdict.model === model && verdict.kernels === kernels;
}

/** Replaces the verdict for a setting, or without `outcome` deletes it. */
export async function writeVerdict(
  folder: string,
  setting: TrialConditions,
  outcome?: Pick<StoredVerdict, 'state' | 'reason'>,
  kind: TrialKind = 'parking',
): Promise<void> {
  const stored: Record<string, StoredVerdict[]> = {};
  for (const [each, name] of Object.entries(LISTS))
    stored[name] = await readGpuTrialVerdicts(folder, each as TrialKind);
  const verdicts = stored[LISTS[kind]]!.filter((each) => !verdictAppliesTo(each, setting));
  if (outcome !== undefined) verdicts.push({ ...setting, ...outcome, at: Date.now() });
  const content = { v: VERDICTS_FORMAT, ...stored, [LISTS[kind]]: verdicts };
  await writeFileAtomically(join(folder, FILE), `${JSON.stringify(content)}\n`);
}

/** The verdicts of all hosts of a data directory. */
export async function verdictsOfSite(data: string, kind?: TrialKind): Promise<StoredVerdict[]> {
  const folders = await hostFolders(data);
  return (await Promise.all(folders.map((each) => readGpuTrialVerdicts(each, kind)))).flat();
}

/** Makes the hosts of a data directory repeat their trials when they next start. */
export async function forgetVerdicts(data: string): Promise<void> {
  for (const folder of await hostFolders(data)) await rm(join(folder, FILE), { force: true });
}

async function hostFolders(data: string): Promise<string[]> {
  const hosts = await readdir(join(data, 'hosts'), { withFileTypes: true }).catch(() => []);
  return hosts.filter((each) => each.isDirectory()).map(({ name }) => join(data, 'hosts', name));
}
