import { within } from '../async/within.ts';
import { CERTIFICATE } from './checks/certificate.ts';
import { DISK, SHARED_MEMORY } from './checks/disk.ts';
import { CGROUPS, ENGINE, ENGINE_LIMITS, NETWORK, SECCOMP, STORAGE } from './checks/engine.ts';
import { PORTS } from './checks/free-ports.ts';
import { GATEWAY, SAME_HOSTS, SAME_WORKSPACE } from './checks/gateway.ts';
import { GPU_TRIALS } from './checks/gpu-trials.ts';
import { ASKING_FOR_ROOM, GPU_FEATURES, GPUS } from './checks/gpus.ts';
import { ACCOUNTS, DATASETS, ENVIRONMENTS, HOMES, SECOND_HOMES } from './checks/grants.ts';
import { IMAGE } from './checks/image.ts';
import { INSTALLATION } from './checks/installation.ts';
import { JOIN, KEYS } from './checks/join.ts';
import { NODE, OPEN_FILES } from './checks/node.ts';
import { UNUSED_OPTIONS } from './checks/options.ts';
import { PYTHON } from './checks/python.ts';
import { RECORDING } from './checks/recording.ts';
import { STORE } from './checks/store.ts';
import { CLOCK } from './checks/system-time.ts';
import { VOLUME } from './checks/volume.ts';
import { WORKSPACE } from './checks/workspace.ts';
import { type Check, type Finding, problem, problemOf, type Told } from './finding.ts';
import type { Subject } from './subject.ts';

/** All checks, in the order in which they run. Each comes after those that it depends on. */
export const CHECKS: readonly Check[] = [
  NODE,
  UNUSED_OPTIONS,
  INSTALLATION,
  OPEN_FILES,
  DISK,
  SHARED_MEMORY,
  WORKSPACE,
  PYTHON,
  ENGINE,
  CGROUPS,
  ENGINE_LIMITS,
  STORAGE,
  SECCOMP,
  NETWORK,
  VOLUME,
  GPUS,
  IMAGE,
  ACCOUNTS,
  HOMES,
  SECOND_HOMES,
  ENVIRONMENTS,
  DATASETS,
  RECORDING,
  GPU_TRIALS,
  GPU_FEATURES,
  STORE,
  PORTS,
  CERTIFICATE,
  KEYS,
  JOIN,
  GATEWAY,
  SAME_WORKSPACE,
  SAME_HOSTS,
  CLOCK,
];

/** Checks of conditions that can change while a server runs. None of them starts a kernel. */
export const QUICK_CHECKS: readonly Check[] = [
  INSTALLATION,
  DISK,
  PYTHON,
  ENGINE,
  GPUS,
  ASKING_FOR_ROOM,
  SECOND_HOMES,
  DATASETS,
  CERTIFICATE,
];

/** Default timeout of a check. One that takes longer is reported as a problem. */
const CHECK_MS = 60_000;

/**
 * The entry point of `nbos doctor`: runs the checks in order, and passes each finding to `notify` at
 * once. Skips a check if one that it depends on has found a problem.
 */
export async function examine(
  subject: Subject,
  notify: (finding: Finding) => void,
  { checks = CHECKS, limitMs = CHECK_MS } = {},
): Promise<Finding[]> {
  const findings: Finding[] = [];
  const failed = new Set<string>();
  for (const check of checks) {
    if (subject.gpuTrial?.interrupted.aborted) break;
    const isVain = [check.after ?? []].flat().some((name) => failed.has(name));
    if (!check.applies(subject) || isVain) continue;
    const add = (told: Told): void => {
      const finding = { check: check.name, ...told };
      findings.push(finding);
      if (told.level === 'problem') failed.add(check.name);
      notify(finding);
    };
    (await runCheck(() => check.run(subject, add), check.limitMs ?? limitMs)).forEach(add);
  }
  return findings;
}

async function runCheck(run: () => Promise<Told[]>, limitMs: number): Promise<Told[]> {
  const hangs = problem(`no result within ${limitMs / 1000} s`, 'This check hangs: see above.');
  try {
    return await within(run(), limitMs, () => [hangs]);
  } catch (error) {
    return [problemOf(error)];
  }
}
