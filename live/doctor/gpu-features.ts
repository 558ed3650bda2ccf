import {
  DEFAULT_NVIDIA_QUERY_OPTIONS,
  isFailedVerdict,
  loadLibcudaStandIn,
  minParkingDriverVersion,
  nvidiaDriverVersion,
  readOptionFailureReason,
  UNFINISHED_TRIAL_REASON,
  verdictsOfSite,
} from '../agent/index.ts';
import { type DoctorResult, okResult, warningResult } from './finding.ts';

/** What a host can do with its real GPUs. The doctor and the start-up text both report this. */

const PARKING = "parking, which moves an idle notebook's GPU memory to host memory,";
const WITHOUT_PARKING =
  'An idle notebook gives its GPU up by restarting with its saved variables, which is slower.';

/** The major version of NVIDIA's driver; NaN if it is unknown. */
export async function readDriverMajorVersion(
  nvidia = DEFAULT_NVIDIA_QUERY_OPTIONS,
): Promise<number> {
  return Number.parseInt(await nvidiaDriverVersion(nvidia).catch(() => ''), 10);
}

/** Whether the host parks processes. `data` is its agent's data directory. */
export async function checkParking(
  data: string,
  {
    isWanted = true,
    hasContainers = false,
    nvidia = DEFAULT_NVIDIA_QUERY_OPTIONS,
    arch = process.arch,
  } = {},
): Promise<DoctorResult> {
  const off = (why: string, todo: string): DoctorResult =>
    warningResult(`${PARKING} is off: ${why}`, `${WITHOUT_PARKING} ${todo}`);
  const version = await nvidiaDriverVersion(nvidia).catch(() => '');
  const driver = Number.parseInt(version, 10);
  const needed = minParkingDriverVersion(arch);
  if (driver < needed)
    return off(
      `it needs driver ${needed}, and this is ${driver}`,
      `To turn it on, upgrade the driver and reboot. On Ubuntu: sudo ubuntu-drivers install nvidia:${Math.max(needed, 580)}`,
    );
  if (!isWanted) return off('the option parking is false', 'To turn it on: --set parking=true');
  const again = `To try again: nbos doctor --gpu --data ${data}, then restart the agent.`;
  const failure = await readOptionFailureReason(data, 'parking');
  if (failure !== undefined) return off(`its trial failed (${failure})`, again);
  if (Number.isNaN(driver)) return off("the driver's version is unknown", 'Check nvidia-smi.');
  const kernels = hasContainers ? 'containers' : 'processes';
  const verdicts = (await verdictsOfSite(data)).filter(
    (each) => each.driver === version && each.kernels === kernels,
  );
  const bad = verdicts.find(isFailedVerdict);
  if (bad !== undefined) return off(bad.reason ?? UNFINISHED_TRIAL_REASON, again);
  return verdicts.length > 0 && verdicts.every(({ state }) => state === 'passed')
    ? okResult(`parking has passed its trial on this host, with driver ${version}`)
    : okResult(
        `driver ${driver} is new enough for parking, which the agent tries before it uses it`,
      );
}

/** Whether a failed allocation can ask idle notebooks for room. */
export async function checkGpuAllocationRetry(
  data: string,
  nvidia = DEFAULT_NVIDIA_QUERY_OPTIONS,
): Promise<DoctorResult> {
  const off = (why: string, todo: string): DoctorResult =>
    warningResult(
      `asking for room is off: ${why}`,
      `A cell can run out of GPU memory that idle notebooks hold, and must then be run again. ${todo}`,
    );
  const library = await loadLibcudaStandIn();
  if ('failure' in library)
    return off(
      library.failure,
      'Install a C compiler (sudo apt install gcc libc6-dev), and restart the agent.',
    );
  const driver = await nvidiaDriverVersion(nvidia).catch(() => '');
  const verdicts = (await verdictsOfSite(data, 'stand-in')).filter(
    (each) => each.driver === driver,
  );
  const bad = verdicts.find(isFailedVerdict);
  if (bad === undefined) return okResult('failed GPU allocations can ask for room');
  return off(String(bad.reason), 'Please report this, with nbos doctor --gpu --report FILE.');
}

/** Whether the host keeps kernels off each other's GPUs. `whyNot` is '' if it does. */
export function checkLeaseEnforcement(
  whyNot: string | undefined,
  hasContainers: boolean,
): DoctorResult {
  if (whyNot === undefined) return okResult('GPU leases are enforced');
  const cure = hasContainers
    ? 'To block it from the start, run as root on the machine of the Docker engine, with bpftool installed.'
    : 'To block it from the start, use containers: sudo nbos install --docker, or sudo nbos up --docker';
  return warningResult(
    `GPU leases are not enforced: ${whyNot}`,
    `A kernel can open a GPU that it was not given, and is stopped only afterwards. ${cure}`,
  );
}
