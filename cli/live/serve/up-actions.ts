import { setTimeout as sleep } from 'node:timers/promises';
import { NbosError } from '../../../core/errors.ts';
import type { Agent } from '../../../live/agent/index.ts';
import { AdminClient } from '../../../live/client/admin-client.ts';
import { findGatewayAddress, type GatewayAddress } from '../../../live/client/running-systems.ts';
import { localAgentCommand } from '../../../live/launch/agent-command-text.ts';
import {
  exitWithParent,
  type NbosChildProcess,
  startChild,
} from '../../../live/launch/child-processes.ts';
import { closeAgents } from '../../../live/launch/close-agents.ts';
import { mustDropPrivileges } from '../../../live/launch/drop-privileges.ts';
import { SITE_FILE } from '../../../live/launch/install/installed-paths.ts';
import { localHosts } from '../../../live/launch/local-hosts.ts';
import { openLog } from '../../../live/launch/log.ts';
import { startPeriodicDoctor } from '../../../live/launch/periodic-doctor.ts';
import { raiseSessionPriority } from '../../../live/launch/raise-cpu-priority.ts';
import {
  disabledGpuFeatureLines,
  settingsFromDetectedGpus,
} from '../../../live/launch/single-host-gpu-setup.ts';
import { startupMessage } from '../../../live/launch/startup-message.ts';
import { waitForInterrupt } from '../../../live/launch/until-interrupted.ts';
import type { HostStatus } from '../../../live/protocol/api/admin-types.ts';
import { InProcessTransport } from '../../../live/protocol/wire/in-process-transport.ts';
import { resolveGrantSettings } from '../../../live/site/account-and-dataset-options.ts';
import {
  dataFolder,
  prepareClusterRollback,
  readClusterFile,
  requireClusterFile,
  type StoredClusterSettings,
} from '../../../live/site/cluster-file.ts';
import { resolveDockerSettings } from '../../../live/site/docker-options.ts';
import { loadLiveConfig, type PolicyLoader } from '../../../live/site/resolve-cluster-settings.ts';
import { gatewayRunsKernels } from '../../../live/site/site-file.ts';
import { mergeGatewaySettings } from '../../../live/site/start-settings.ts';
import { interruptController } from '../../../util/async/ctrl-c-controller.ts';
import { getString, isFlagSet, type ParsedArguments, printNote } from '../../arguments.ts';
import {
  gatewayCommandFromFlags,
  settingsFromFlags,
  settingsToArguments,
} from '../setting-flags.ts';

/** Timeout for a process to start, and for hosts to connect. */
const START_MS = 60_000;
const POLL_MS = 50;
const RESTART_MS = 1_000;
const MAX_RESTART_MS = 30_000;

/** Waits for the hosts of the gateway at this address, and then prints the start-up text. */
type NotifyReady = (address: GatewayAddress, text: string) => Promise<void>;

/** `nbos up`: runs a gateway and its hosts on this machine until Ctrl-C. */
export async function serveGatewayAndHosts(
  typed: ParsedArguments,
  load: PolicyLoader,
): Promise<void> {
  exitWithParent();
  raiseSessionPriority();
  const { given: start, isNew, site } = mergeGatewaySettings(settingsFromFlags(typed));
  const data = dataFolder(start.data);
  refuseCommand(data);
  const isFirstOfSeveral =
    start.listen !== undefined &&
    gatewayRunsKernels(start) &&
    !isFlagSet(typed, 'split') &&
    readClusterFile(data)?.hosts[0]?.devices !== undefined;
  if (start.listen !== undefined && !isFirstOfSeveral)
    throw new NbosError(
      'usage',
      `${start.config} has gateway.listen: its hosts are other machines`,
      'Start it with nbos gateway.',
    );
  if (start['listen-after-invite'] !== undefined && isFlagSet(typed, 'split'))
    throw new NbosError(
      'usage',
      `--split: ${start.config} has gateway.listenAfterInvite`,
      'Leave --split out.',
    );
  const warn = (text: string): void => printNote(typed, `warning: ${text}`);
  const lendsOwn = isNew && !isFlagSet(typed, 'split');
  // A gateway that other machines join ignores the site file's Python, but the local host needs it.
  const python = isFirstOfSeveral && site?.hosts.python;
  const given = {
    ...typed,
    ...(python && { python: typed['python'] ?? python }),
    ...(lendsOwn && (await settingsFromDetectedGpus(start, warn))),
  };
  const forget = prepareClusterRollback(data);
  let isReady = false;
  const ready: NotifyReady = async ({ url, token }, text) => {
    const hosts = await untilHostsUp(
      new AdminClient({ url, token }),
      localHosts(data, requireClusterFile(data)).map(({ host }) => host.id),
    );
    const off = await disabledGpuFeatureLines(hosts, requireClusterFile(data), data);
    isReady = true;
    if (start.config === SITE_FILE) startPeriodicDoctor(SITE_FILE, data);
    notifyReady(given, url, [text, ...off].join('\n'));
  };
  try {
    const docker = resolveDockerSettings(start, readClusterFile(data)?.docker);
    const grants = resolveGrantSettings(start, readClusterFile(data)?.grants);
    // A gateway that drops root cannot share a process with hosts that need root.
    const isApart =
      isFlagSet(given, 'split') ||
      isFlagSet(given, 'restart-gateway') ||
      mustDropPrivileges({ docker, grants });
    if (isApart) await serveSplit({ ...given, data }, load, ready);
    else await serveTogether(given, load, ready);
  } catch (error) {
    // Do not remember options with which the system failed to start.
    if (!isReady) forget();
    throw error;
  }
  process.exit(0);
}

/** Rejects --provision-command, which would stop this whole process when it stops a host. */
function refuseCommand(data: string): void {
  const { elastic, joins, site } = readClusterFile(data) ?? {};
  // Where other machines join, this machine's host is the site's own, and is never stopped.
  if (!elastic?.command || (joins && site)) return;
  throw new NbosError(
    'usage',
    `hosts of the system in ${data} are started by its --provision-command`,
    'Start its gateway: nbos gateway --data DIR.',
  );
}

async function serveTogether(
  given: ParsedArguments,
  load: PolicyLoader,
  ready: NotifyReady,
): Promise<void> {
  // Imported lazily, because `nbos up --split` runs the gateway in a child process and does not
  // need the gateway's code itself.
  const { runGateway } = await import('../../../live/launch/run-gateway.ts');
  const nearby = new InProcessTransport();
  const gateway = await runGateway(gatewayCommandFromFlags(given), load, nearby);
  const { data, cluster } = gateway;
  let agents: Agent[];
  try {
    agents = await agentsHere(data, cluster, nearby);
    await ready(gateway, gateway.text);
  } catch (error) {
    await gateway.close(false);
    throw error;
  }
  await waitForInterrupt();
  await gateway.close(true);
  await closeAgents(agents);
}

/** Runs the gateway as a child process. Hosts are children too with --split, else in-process. */
async function serveSplit(
  given: ParsedArguments,
  load: PolicyLoader,
  ready: NotifyReady,
): Promise<void> {
  const data = dataFolder(getString(given, 'data'));
  const children: NbosChildProcess[] = [];
  let agents: Agent[] = [];
  let handOverMs = 0;
  try {
    const quiet = isFlagSet(given, 'quiet') ? ['--quiet'] : [];
    const words = ['gateway', ...settingsToArguments(settingsFromFlags(given)), ...quiet];
    const { child, ready: url } = await startChild('the gateway', words, START_MS);
    children.push(child);
    const cluster = requireClusterFile(data);
    if (isFlagSet(given, 'split')) {
      handOverMs = cluster.limits['handOverMs'] ?? 0;
      const started = await Promise.all(
        cluster.hosts.map(({ id }) =>
          startChild(`host ${id}`, ['agent', '--host', id, '--data', data], START_MS),
        ),
      );
      children.push(...started.map((each) => each.child));
    } else agents = await agentsHere(data, cluster);
    const { token } = findGatewayAddress({ ...process.env, NBOS_URL: url });
    const { config } = await loadLiveConfig(cluster, load);
    const { replicas } = config;
    await ready({ url, token }, startupMessage({ url, token, cluster, replicas, data }));
    const restarts = isFlagSet(given, 'restart-gateway');
    for (const each of children.slice(Number(restarts))) notifyExit(given, each, data);
    if (restarts) children[0] = await keepRestarting(child, words);
    await waitForInterrupt();
  } finally {
    await Promise.all(children.map((child) => child.stop(handOverMs)));
    await closeAgents(agents);
  }
}

/**
 * Restarts a child whenever it ends, until Ctrl-C, and returns the last one. It never gives up,
 * because ending this process would also end the cells of its hosts.
 */
async function keepRestarting(
  first: NbosChildProcess,
  words: readonly string[],
): Promise<NbosChildProcess> {
  const { signal } = interruptController;
  const interrupted = waitForInterrupt();
  for (let [child, delayMs] = [first, RESTART_MS]; ;) {
    const how = await Promise.race([child.ended, interrupted]);
    await sleep(delayMs, undefined, { signal }).catch(() => undefined);
    if (signal.aborted) return child;
    process.stderr.write(`nbos: ${child.name} has ended (${how}), and is started again\n`);
    // The child itself prints why it does not start.
    const started = await startChild(child.name, words, START_MS).catch(() => undefined);
    child = started?.child ?? child;
    delayMs = started ? RESTART_MS : Math.min(2 * delayMs, MAX_RESTART_MS);
  }
}

/** Starts the agents of all hosts in this process. */
async function agentsHere(
  data: string,
  cluster: StoredClusterSettings,
  nearby?: InProcessTransport,
): Promise<Agent[]> {
  const { startLocalAgent } = await import('../../../live/launch/run-agent.ts');
  const log = openLog(data, 'hosts', cluster.limits);
  return Promise.all(
    localHosts(data, cluster).map(({ host, joinable }) =>
      startLocalAgent({ data, cluster, host, joinable, log: log.child({ host: host.id }), nearby }),
    ),
  );
}

function notifyReady(given: ParsedArguments, url: string, text: string): void {
  if (interruptController.signal.aborted) return;
  process.stdout.write(`ready ${url}\n`);
  if (!isFlagSet(given, 'quiet')) process.stdout.write(`${text}\n`);
}

/** Reports a child's exit and the command that restarts it. */
function notifyExit(
  given: ParsedArguments,
  { name, pid, ended }: NbosChildProcess,
  data: string,
): void {
  const host = /^host (.*)$/.exec(name)?.[1];
  const again =
    host === undefined ? `npx nbos gateway --data ${data}` : localAgentCommand(host, data);
  void ended.then((how) => {
    if (interruptController.signal.aborted) return;
    printNote(given, `${name} (pid ${pid}) has ended: ${how}. To start it again: ${again}`);
  });
}

/** Waits until all hosts have connected, so that the first kernels need not wait for them. */
async function untilHostsUp(client: AdminClient, own: readonly string[]): Promise<HostStatus[]> {
  const late = performance.now() + START_MS;
  while (!interruptController.signal.aborted) {
    const hosts = (await client.status()).hosts.filter(({ id }) => own.includes(id));
    const missing = hosts.filter(({ state }) => state === 'down').map(({ id }) => id);
    if (hosts.length > 0 && missing.length === 0) return hosts;
    if (performance.now() > late)
      throw new NbosError(
        'child-failed',
        `no response from ${missing.join(', ')} within ${START_MS / 1000} s`,
        'The folder logs in the data directory says more.',
      );
    await sleep(POLL_MS);
  }
  return [];
}
