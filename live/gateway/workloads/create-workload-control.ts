import { join } from 'node:path';
import type { Logger } from 'pino';
import type { ControlPlane } from '../control/control-plane.ts';
import { NbosCommandRunner } from './command-runner.ts';
import { WORKLOAD_LIMITS, type WorkloadLimits } from './limits.ts';
import { TraceCatalog } from './trace-catalog.ts';
import { WorkloadControl } from './workloads.ts';

/** What the gateway needs to replay recorded or synthetic usage traces against itself. */
export interface WorkloadDependencies {
  /** the command line that starts nbos */
  program: readonly string[];
  /** folders of traces that admins may replay, besides uploaded ones */
  folders: readonly string[];
  limits?: Partial<WorkloadLimits>;
}

/** Creates the manager of trace replays for the data directory `data`. */
export function createWorkloadControl(
  { data, log, policyName, workloads = { program: [], folders: [] } }: OpenedFor,
  controlPlane: ControlPlane,
  address: () => readonly [url: string, token: string],
): WorkloadControl {
  const { folders, limits: given } = workloads;
  const { config } = controlPlane.loop.core.state;
  const limits = { ...WORKLOAD_LIMITS, ...given };
  const program = new NbosCommandRunner(workloads.program);
  const cluster = () => ({
    hosts: config.fixed ? Math.max(1, controlPlane.hosts.all().length) : config.hosts,
    gpusPerHost: controlPlane.allowance.maxOnOneHost(),
  });
  const own = join(data, 'gateway', 'traces');
  return new WorkloadControl({
    folder: join(data, 'gateway', 'workloads'),
    traces: new TraceCatalog({ program, own, folders, cluster, limits }),
    kernels: controlPlane.kernels,
    hostOf: (id) => {
      const kernel = controlPlane.table.get(id);
      return kernel?.members.get(kernel.executor)?.host ?? '';
    },
    system: { policy: policyName, config: { ...config } },
    program,
    address,
    limits,
    log,
  });
}

interface OpenedFor {
  data: string;
  log: Logger;
  policyName: string;
  workloads?: WorkloadDependencies;
}
