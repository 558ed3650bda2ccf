import { stat } from 'node:fs/promises';
import { z } from 'zod';
import { NbosError } from '../../../core/errors.ts';
import {
  allowsContainerTraffic,
  assertEngineUsable,
  ensureIsolatedNetwork,
  whyNoBpftool,
} from '../../agent/index.ts';
import {
  SAFE_NETWORK_HINT,
  unisolatedNetworkText,
} from '../../protocol/grants/docker-network-isolation.ts';
import { fetchEngineInfo, hasSeccomp } from '../engine-info.ts';
import {
  type DoctorCheck,
  type DoctorResult,
  okResult,
  problemResult,
  warningResult,
} from '../finding.ts';
import type { HostUnderCheck } from '../host-under-check.ts';

/** The oldest accepted Docker API version: 1.41 is Docker 20.10, the oldest release tested. */
const OLDEST_API = '1.41';
const OTHERS_MAY_WRITE = 0o002;

const VERSION = z.object({ Version: z.string(), ApiVersion: z.string() });

const withEngine = ({ engine }: HostUnderCheck): boolean => engine !== undefined;

/** Checks that the container engine is reachable, new enough, and not open to everybody. */
export const ENGINE_CHECK: DoctorCheck = {
  name: 'engine',
  applies: withEngine,
  async run({ engine }) {
    const told: DoctorResult[] = [];
    let version: z.infer<typeof VERSION>;
    try {
      const answer = await engine!.ask('its version', (docker) => docker.version());
      version = VERSION.parse(answer);
      assertEngineUsable(engine!, await fetchEngineInfo(engine!));
    } catch (error) {
      if (error instanceof NbosError) return [refusalTold(error)];
      return [problemResult(`${engine!.place} is not Docker Engine`, 'Name one with --docker.')];
    }
    const found = `Docker Engine ${version.Version} (API ${version.ApiVersion}) at ${engine!.place}`;
    if (isOlderVersion(version.ApiVersion, OLDEST_API))
      told.push(problemResult(`${found} is too old`, 'Install Docker 20.10 or later.'));
    else told.push(okResult(found));
    return [...told, ...(await opennessTold(engine!.place))];
  },
};

function refusalTold(error: NbosError): DoctorResult {
  return problemResult(`${error.code}: ${error.message}`, error.hint);
}

async function opennessTold(place: string): Promise<DoctorResult[]> {
  const socket = /^unix:\/\/(.+)$/.exec(place)?.[1];
  if (socket !== undefined) {
    const mode = (await stat(socket).catch(() => undefined))?.mode ?? 0;
    if ((mode & OTHERS_MAY_WRITE) === 0) return [];
    return [
      problemResult(
        `everybody on this machine may use ${socket}, and so act as root`,
        `chmod 660 ${socket}, and add those who need it to its group.`,
      ),
    ];
  }
  const { protocol, hostname } = new URL(place);
  const isSafe = protocol === 'https:' || /^(localhost|127\.|\[::1\])/.test(hostname);
  if (isSafe || process.env['DOCKER_TLS_VERIFY']) return [];
  return [
    problemResult(
      `${place} is reached without TLS: whoever reaches it can act as root there`,
      'Use its socket, or TLS (DOCKER_TLS_VERIFY, DOCKER_CERT_PATH).',
    ),
  ];
}

/** Whether the dotted version `a` is older than `b`. */
export function isOlderVersion(a: string, b: string): boolean {
  const [left, right] = [a, b].map((text) => text.split('.').map(Number));
  for (let at = 0; at < right!.length; at++) {
    const difference = (left![at] ?? 0) - right![at]!;
    if (difference !== 0) return difference < 0;
  }
  return false;
}

/** Checks whether this cgroup version can block a kernel's access to GPUs. */
export const CGROUPS_CHECK: DoctorCheck = {
  name: 'cgroups',
  after: 'engine',
  applies: withEngine,
  async run({ engine }) {
    const { CgroupVersion: version, CgroupDriver: driver } = await fetchEngineInfo(engine!);
    const found = `cgroup v${version} (${driver || 'no'} driver)`;
    const missing = version === '1' ? '' : whyNoBpftool();
    if (missing === '')
      return [
        okResult(`${found}: a kernel's first use of a GPU that it has no lease of is blocked`),
      ];
    return [
      warningResult(
        `${found}: GPUs cannot be blocked before their first use; misuse is found and ended later`,
        `To block them, ${missing}.`,
      ),
    ];
  },
};

/** Checks that Docker can limit a container's memory, CPU and number of processes. */
export const CONTAINER_LIMITS_CHECK: DoctorCheck = {
  name: 'limits',
  after: 'engine',
  applies: withEngine,
  async run({ engine }) {
    const info = await fetchEngineInfo(engine!);
    const lacks = [
      info.MemoryLimit ? '' : 'memory',
      info.PidsLimit ? '' : 'number of processes',
      info.CpuCfsQuota ? '' : 'CPU',
    ].filter((each) => each !== '');
    if (lacks.length === 0) return [okResult('memory, CPU and number of processes can be limited')];
    return [
      warningResult(
        `the engine cannot limit: ${lacks.join(', ')}`,
        "One kernel can starve the others: delegate the controllers to the engine's cgroup.",
      ),
    ];
  },
};

const SLOW_DRIVERS: ReadonlySet<string> = new Set(['vfs', 'devicemapper', 'aufs', 'overlay']);

/** Warns if Docker uses a slow or outdated storage driver. */
export const STORAGE_DRIVER_CHECK: DoctorCheck = {
  name: 'storage',
  after: 'engine',
  applies: withEngine,
  async run({ engine }) {
    const { Driver: driver } = await fetchEngineInfo(engine!);
    if (!SLOW_DRIVERS.has(driver)) return [okResult(`storage driver ${driver}`)];
    const why = driver === 'vfs' ? 'copies the whole image for each kernel' : 'is outdated';
    return [warningResult(`storage driver ${driver} ${why}`, 'Use overlay2 ("storage-driver").')];
  },
};

/** Checks that Docker can filter the system calls of kernel containers. */
export const SECCOMP_CHECK: DoctorCheck = {
  name: 'seccomp',
  after: 'engine',
  applies: withEngine,
  async run({ engine }) {
    const info = await fetchEngineInfo(engine!);
    const names = (info.SecurityOptions ?? []).map((text) => /name=(\w+)/.exec(text)?.[1] ?? text);
    const more = names.filter((name) => name !== 'seccomp');
    const beside = more.length === 0 ? '' : `; also ${more.join(', ')}`;
    if (hasSeccomp(info)) return [okResult(`system calls of kernels are filtered${beside}`)];
    return [
      warningResult(
        `the engine does not filter system calls${beside}`,
        'Use an engine and a Linux with seccomp: without it, users are less well isolated.',
      ),
    ];
  },
};

/** Checks that the containers of different users cannot reach each other. */
export const NETWORK_ISOLATION_CHECK: DoctorCheck = {
  name: 'network',
  after: 'engine',
  applies: ({ docker }) => docker !== undefined && docker.network !== 'none',
  async run({ engine, docker }) {
    const { network } = docker!;
    // An agent would do the same, and the later checks start containers on that network.
    await ensureIsolatedNetwork(engine!, network);
    if (await allowsContainerTraffic(engine!, network))
      return [warningResult(unisolatedNetworkText(network), SAFE_NETWORK_HINT)];
    return [okResult(`the network ${network} is set to keep containers apart`)];
  },
};
