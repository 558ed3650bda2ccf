import { withTimeout } from '../../util/async/with-timeout.ts';
import {
  ACCOUNT_SWITCHING_CHECK,
  DATASETS_CHECK,
  DUPLICATE_HOMES_CHECK,
  ENVIRONMENTS_CHECK,
  HOME_PERMISSIONS_CHECK,
} from './checks/accounts-and-folders.ts';
import { CERTIFICATE_CHECK } from './checks/certificate.ts';
import {
  CGROUPS_CHECK,
  CONTAINER_LIMITS_CHECK,
  ENGINE_CHECK,
  NETWORK_ISOLATION_CHECK,
  SECCOMP_CHECK,
  STORAGE_DRIVER_CHECK,
} from './checks/container-engine.ts';
import { DISK_CHECK, SHARED_MEMORY_CHECK } from './checks/disk.ts';
import { FREE_PORTS_CHECK } from './checks/free-ports.ts';
import { GATEWAY_CHECK, HOST_CONSISTENCY_CHECK, SHARED_WORKSPACE_CHECK } from './checks/gateway.ts';
import { GPU_TRIALS_CHECK } from './checks/gpu-trials.ts';
import { GPU_FEATURES_CHECK, GPUS_CHECK, QUICK_GPU_FEATURES_CHECK } from './checks/gpus.ts';
import { IMAGE_CHECK } from './checks/image.ts';
import { INSTALLATION_CHECK } from './checks/installation.ts';
import { HOST_KEYS_CHECK, JOIN_CHECK } from './checks/join.ts';
import { JUPYTER_EXTENSIONS_CHECK } from './checks/jupyter-extensions.ts';
import { NODE_CHECK, OPEN_FILES_CHECK } from './checks/node.ts';
import { PYTHON_CHECK } from './checks/python.ts';
import { STORE_CHECK } from './checks/store.ts';
import { CLOCK_CHECK } from './checks/system-time.ts';
import { UNUSED_OPTIONS_CHECK } from './checks/unused-options.ts';
import { VARIABLE_SAVING_CHECK } from './checks/variable-saving.ts';
import { VOLUME_CHECK } from './checks/volume.ts';
import { WORKSPACE_CHECK } from './checks/workspace.ts';
import {
  type DoctorCheck,
  type DoctorFinding,
  type DoctorResult,
  problemFromError,
  problemResult,
} from './finding.ts';
import type { HostUnderCheck } from './host-under-check.ts';

/** All checks, in the order in which they run. Each comes after those that it depends on. */
export const CHECKS: readonly DoctorCheck[] = [
  NODE_CHECK,
  UNUSED_OPTIONS_CHECK,
  INSTALLATION_CHECK,
  OPEN_FILES_CHECK,
  DISK_CHECK,
  SHARED_MEMORY_CHECK,
  WORKSPACE_CHECK,
  PYTHON_CHECK,
  JUPYTER_EXTENSIONS_CHECK,
  ENGINE_CHECK,
  CGROUPS_CHECK,
  CONTAINER_LIMITS_CHECK,
  STORAGE_DRIVER_CHECK,
  SECCOMP_CHECK,
  NETWORK_ISOLATION_CHECK,
  VOLUME_CHECK,
  GPUS_CHECK,
  IMAGE_CHECK,
  ACCOUNT_SWITCHING_CHECK,
  HOME_PERMISSIONS_CHECK,
  DUPLICATE_HOMES_CHECK,
  ENVIRONMENTS_CHECK,
  DATASETS_CHECK,
  VARIABLE_SAVING_CHECK,
  GPU_TRIALS_CHECK,
  GPU_FEATURES_CHECK,
  STORE_CHECK,
  FREE_PORTS_CHECK,
  CERTIFICATE_CHECK,
  HOST_KEYS_CHECK,
  JOIN_CHECK,
  GATEWAY_CHECK,
  SHARED_WORKSPACE_CHECK,
  HOST_CONSISTENCY_CHECK,
  CLOCK_CHECK,
];

/** Checks of conditions that can change while a server runs. None of them starts a kernel. */
export const QUICK_CHECKS: readonly DoctorCheck[] = [
  INSTALLATION_CHECK,
  DISK_CHECK,
  PYTHON_CHECK,
  ENGINE_CHECK,
  GPUS_CHECK,
  QUICK_GPU_FEATURES_CHECK,
  DUPLICATE_HOMES_CHECK,
  DATASETS_CHECK,
  CERTIFICATE_CHECK,
];

/** Default timeout of a check. One that takes longer is reported as a problem. */
const CHECK_MS = 60_000;

/**
 * The entry point of `nbos doctor`: runs the checks in order, and passes each finding to `notify`
 * at once. Skips a check if one that it depends on has found a problem.
 */
export async function runDoctorChecks(
  subject: HostUnderCheck,
  notify: (finding: DoctorFinding) => void,
  { checks = CHECKS, limitMs = CHECK_MS } = {},
): Promise<DoctorFinding[]> {
  const findings: DoctorFinding[] = [];
  const failed = new Set<string>();
  for (const check of checks) {
    if (subject.gpuTrial?.interrupted.aborted) break;
    const isVain = [check.after ?? []].flat().some((name) => failed.has(name));
    if (!check.applies(subject) || isVain) continue;
    const add = (told: DoctorResult): void => {
      const finding = { check: check.name, ...told };
      findings.push(finding);
      if (told.level === 'problem') failed.add(check.name);
      notify(finding);
    };
    (await runCheck(() => check.run(subject, add), check.limitMs ?? limitMs)).forEach(add);
  }
  return findings;
}

async function runCheck(
  run: () => Promise<DoctorResult[]>,
  limitMs: number,
): Promise<DoctorResult[]> {
  const hangs = problemResult(
    `no result within ${limitMs / 1000} s`,
    'This check hangs: see above.',
  );
  try {
    return await withTimeout(run(), limitMs, () => [hangs]);
  } catch (error) {
    return [problemFromError(error)];
  }
}
