import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { pino } from 'pino';
import { pluralize } from '../../../core/number-text.ts';
import { succeeds } from '../../../util/async/succeeds.ts';
import {
  cdiDevices,
  cdiNames,
  DEFAULT_NVIDIA_QUERY_OPTIONS,
  findGpus,
  HostGpuAccess,
  queryNvidiaSmi,
  type UnusableGpu,
  unusableGpuText,
} from '../../agent/index.ts';
import { fetchEngineInfo } from '../engine-info.ts';
import {
  type DoctorCheck,
  type DoctorResult,
  okResult,
  problemResult,
  warningResult,
} from '../finding.ts';
import { checkGpuAllocationRetry, checkLeaseEnforcement, checkParking } from '../gpu-features.ts';
import type { HostUnderCheck } from '../host-under-check.ts';
import { tryCreateContainer } from '../try-create-container.ts';

const HOOK = 'nvidia-container-runtime-hook';
const TOOLKIT =
  'Install nvidia-container-toolkit, then: sudo nvidia-ctk runtime configure --runtime=docker ' +
  '&& sudo systemctl restart docker.';

/** GPUs of this machine, and whether containers can be given them. */
export const GPUS_CHECK: DoctorCheck = {
  name: 'gpus',
  after: 'engine',
  limitMs: 3 * DEFAULT_NVIDIA_QUERY_OPTIONS.limitMs,
  applies: () => true,
  async run(subject) {
    const { nvidia } = subject;
    const inventory = await findGpus({ devices: [], count: undefined }, nvidia);
    const { gpus, leftOut = [] } = inventory;
    const told = leftOut.map((gpu) =>
      warningResult(`${unusableGpuText(gpu)}; it is left out`, cureOf(gpu)),
    );
    if (gpus.length === 0 && told.length > 0) return told;
    if (gpus.length === 0)
      return [okResult('no NVIDIA GPU and driver here: a host can declare pretend GPUs')];
    const names = [...new Set(gpus.map(({ name }) => name))].join(', ');
    const found = `${pluralize(gpus.length, 'NVIDIA GPU')} (${names})`;
    if (gpus[0]!.node === undefined)
      told.push(
        warningResult(
          'the GPUs have no device files of their own, as on WSL2: leases are not enforced',
          'Give this host only to users who trust each other.',
        ),
      );
    const modes = await queryNvidiaSmi(
      nvidia ?? DEFAULT_NVIDIA_QUERY_OPTIONS,
      '--query-gpu=persistence_mode',
    );
    if (modes?.includes('Disabled'))
      told.push(
        warningResult(
          'persistence mode is off: the driver answers slowly, and parked kernels may not be restored',
          'sudo systemctl enable --now nvidia-persistenced, or sudo nvidia-smi -pm 1',
        ),
      );
    return [await reachTold(found, inventory, subject), ...told];
  },
};

/** Whether the host can park processes, ask for room and enforce leases. */
export const GPU_FEATURES_CHECK: DoctorCheck = {
  name: 'gpu features',
  after: ['engine', 'gpus'],
  limitMs: 3 * DEFAULT_NVIDIA_QUERY_OPTIONS.limitMs,
  applies: () => true,
  async run({ docker, data, nvidia = DEFAULT_NVIDIA_QUERY_OPTIONS }) {
    const inventory = await findGpus({ devices: [], count: undefined }, nvidia);
    if (inventory.gpus.length === 0) return [];
    const contained = docker !== undefined;
    const access = new HostGpuAccess(inventory, pino({ level: 'silent' }), { contained, nvidia });
    const told = [
      await checkParking(data, { nvidia, hasContainers: contained }),
      await checkGpuAllocationRetry(data, nvidia),
      checkLeaseEnforcement(access.reason, contained),
    ];
    if (!access.seesForeignProcesses)
      told.push(
        warningResult(
          'other programs on the GPUs go unnoticed, because this runs in a pid namespace',
          "A cell may get a GPU that is in use. If others use these GPUs, share the host's namespace: docker run --pid=host, or hostPID in a pod.",
        ),
      );
    return told;
  },
};

/** The part of `GPU_FEATURES_CHECK` for the quick doctor. A package update can remove the C compiler. */
export const QUICK_GPU_FEATURES_CHECK: DoctorCheck = {
  ...GPU_FEATURES_CHECK,
  async run({ data, nvidia = DEFAULT_NVIDIA_QUERY_OPTIONS }) {
    const { gpus } = await findGpus({ devices: [], count: undefined }, nvidia);
    return gpus.length === 0 ? [] : [await checkGpuAllocationRetry(data, nvidia)];
  },
};

function cureOf({ kind, gpu }: UnusableGpu): string {
  return kind === 'mig' ? `To lend it whole: sudo nvidia-smi -i ${gpu} -mig 0` : 'Reboot.';
}

/**
 * Checks that Docker can pass the GPUs to containers, by CDI or by NVIDIA's runtime or hook. Must
 * agree with how the agent requests GPUs in `HostGpuAccess.creation`.
 */
async function reachTold(
  found: string,
  inventory: Awaited<ReturnType<typeof findGpus>>,
  { engine, docker, env, nvidia = DEFAULT_NVIDIA_QUERY_OPTIONS }: HostUnderCheck,
): Promise<DoctorResult> {
  if (engine === undefined || docker === undefined) return okResult(found);
  const info = await fetchEngineInfo(engine);
  if (cdiNames(inventory.gpus, await cdiDevices(info)))
    return okResult(`${found}, given to containers by CDI`);
  if ('nvidia' in (info.Runtimes ?? {}))
    return okResult(`${found}, given to containers by runtime nvidia`);
  // NVIDIA's runtime hook gives containers GPUs even without the `nvidia` runtime. Look for the
  // hook on this process's PATH, which resembles the Docker daemon's unless the doctor runs in a
  // container.
  const byHook = okResult(`${found}, given to containers by ${HOOK}`);
  const folders = (env['PATH'] ?? '').split(delimiter);
  if (folders.some((folder) => existsSync(join(folder, HOOK)))) return byHook;
  const gpus = new HostGpuAccess(inventory, pino({ level: 'silent' }), { nvidia }).creation();
  if (await succeeds(tryCreateContainer(engine, docker, { gpus }))) return byHook;
  const cdi = info.CDISpecDirs?.length
    ? `no CDI specification in ${info.CDISpecDirs.join(', ')} names them all`
    : 'its CDI is off';
  return problemResult(
    `${found}, which the engine cannot give to containers: it has no runtime nvidia, and ${cdi}`,
    TOOLKIT,
  );
}
