import { askNvidia, failedTrial, NVIDIA_PLACES } from '../agent/index.ts';
import { ok, type Told, warning } from './finding.ts';

/** What a host can do with its real GPUs. The doctor and the start-up text both report this. */

const PARKING = "parking, which moves an idle notebook's GPU memory to host memory,";
const WITHOUT_PARKING =
  'An idle notebook gives its GPU up by restarting with its saved variables, which is slower.';

/** The major version of NVIDIA's driver; NaN if it is unknown. */
export async function driverVersion(nvidia = NVIDIA_PLACES): Promise<number> {
  const answer = await askNvidia(nvidia, '--query-gpu=driver_version').catch(() => undefined);
  return Number.parseInt(answer ?? '', 10);
}

/** The first driver that can park a process. */
export function parkingDriver(arch = process.arch): number {
  return arch === 'arm64' ? 595 : 575;
}

/** Whether the host parks processes. `data` is its agent's data directory. */
export async function parkingTold(
  data: string,
  { isWanted = true, nvidia = NVIDIA_PLACES, arch = process.arch } = {},
): Promise<Told> {
  const off = (why: string, todo: string): Told =>
    warning(`${PARKING} is off: ${why}`, `${WITHOUT_PARKING} ${todo}`);
  const [driver, needed] = [await driverVersion(nvidia), parkingDriver(arch)];
  if (driver < needed)
    return off(
      `it needs driver ${needed}, and this is ${driver}`,
      `To turn it on, upgrade the driver and reboot. On Ubuntu: sudo ubuntu-drivers install nvidia:${Math.max(needed, 580)}`,
    );
  if (!isWanted) return off('the option parking is false', 'To turn it on: --set parking=true');
  const failure = await failedTrial(data, 'parking');
  const trial = `nbos doctor --gpu --data ${data}`;
  if (failure !== undefined)
    return off(`its trial failed (${failure})`, `To try again: ${trial}, then restart the agent.`);
  if (Number.isNaN(driver))
    return warning(`${PARKING} may not work: the driver's version is unknown`, `Try it: ${trial}`);
  return ok(`driver ${driver} is new enough for parking`);
}

/** Whether the host keeps kernels off each other's GPUs. `whyNot` is '' if it does. */
export function leasesTold(whyNot: string, hasContainers: boolean): Told {
  if (whyNot === '') return ok('GPU leases are enforced');
  const cure = hasContainers
    ? 'To turn that on, run as root on the machine of the Docker engine, with bpftool installed.'
    : 'To turn that on, use containers: sudo nbos install --docker, or sudo nbos up --docker';
  return warning(
    `GPU leases are not enforced: ${whyNot}`,
    `A kernel that takes a neighbour's GPU is stopped only afterwards. ${cure}`,
  );
}
