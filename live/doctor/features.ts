import {
  failedTrial,
  hasFailed,
  NEVER_ENDED,
  NVIDIA_PLACES,
  nvidiaDriver,
  parkingDriver,
  roomLibrary,
  verdictsOfSite,
} from '../agent/index.ts';
import { ok, type Told, warning } from './finding.ts';

/** What a host can do with its real GPUs. The doctor and the start-up text both report this. */

const PARKING = "parking, which moves an idle notebook's GPU memory to host memory,";
const WITHOUT_PARKING =
  'An idle notebook gives its GPU up by restarting with its saved variables, which is slower.';

/** The major version of NVIDIA's driver; NaN if it is unknown. */
export async function driverVersion(nvidia = NVIDIA_PLACES): Promise<number> {
  return Number.parseInt(await nvidiaDriver(nvidia).catch(() => ''), 10);
}

/** Whether the host parks processes. `data` is its agent's data directory. */
export async function parkingTold(
  data: string,
  { isWanted = true, hasContainers = false, nvidia = NVIDIA_PLACES, arch = process.arch } = {},
): Promise<Told> {
  const off = (why: string, todo: string): Told =>
    warning(`${PARKING} is off: ${why}`, `${WITHOUT_PARKING} ${todo}`);
  const version = await nvidiaDriver(nvidia).catch(() => '');
  const driver = Number.parseInt(version, 10);
  const needed = parkingDriver(arch);
  if (driver < needed)
    return off(
      `it needs driver ${needed}, and this is ${driver}`,
      `To turn it on, upgrade the driver and reboot. On Ubuntu: sudo ubuntu-drivers install nvidia:${Math.max(needed, 580)}`,
    );
  if (!isWanted) return off('the option parking is false', 'To turn it on: --set parking=true');
  const again = `To try again: nbos doctor --gpu --data ${data}, then restart the agent.`;
  const failure = await failedTrial(data, 'parking');
  if (failure !== undefined) return off(`its trial failed (${failure})`, again);
  if (Number.isNaN(driver)) return off("the driver's version is unknown", 'Check nvidia-smi.');
  const kernels = hasContainers ? 'containers' : 'processes';
  const verdicts = (await verdictsOfSite(data)).filter(
    (each) => each.driver === version && each.kernels === kernels,
  );
  const bad = verdicts.find(hasFailed);
  if (bad !== undefined) return off(bad.reason ?? NEVER_ENDED, again);
  return verdicts.length > 0 && verdicts.every(({ state }) => state === 'passed')
    ? ok(`parking has passed its trial on this host, with driver ${version}`)
    : ok(`driver ${driver} is new enough for parking, which the agent tries before it uses it`);
}

/** Whether a failed allocation can ask idle notebooks for room. */
export async function roomTold(data: string, nvidia = NVIDIA_PLACES): Promise<Told> {
  const off = (why: string, todo: string): Told =>
    warning(
      `asking for room is off: ${why}`,
      `A cell can run out of GPU memory that idle notebooks hold, and must then be run again. ${todo}`,
    );
  const library = await roomLibrary();
  if ('failure' in library)
    return off(
      library.failure,
      'Install a C compiler (sudo apt install gcc libc6-dev), and restart the agent.',
    );
  const driver = await nvidiaDriver(nvidia).catch(() => '');
  const verdicts = (await verdictsOfSite(data, 'stand-in')).filter(
    (each) => each.driver === driver,
  );
  const bad = verdicts.find(hasFailed);
  if (bad === undefined) return ok('failed GPU allocations can ask for room');
  return off(String(bad.reason), 'Please report this, with nbos doctor --gpu --report FILE.');
}

/** Whether the host keeps kernels off each other's GPUs. `whyNot` is '' if it does. */
export function leasesTold(whyNot: string, hasContainers: boolean): Told {
  if (whyNot === '') return ok('GPU leases are enforced');
  const cure = hasContainers
    ? 'To block it from the start, run as root on the machine of the Docker engine, with bpftool installed.'
    : 'To block it from the start, use containers: sudo nbos install --docker, or sudo nbos up --docker';
  return warning(
    `GPU leases are not enforced: ${whyNot}`,
    `A kernel can open a GPU that it was not given, and is stopped only afterwards. ${cure}`,
  );
}
