import { setTimeout as sleep } from 'node:timers/promises';
import { NbosError } from '../../../core/errors.ts';
import type { Agent } from '../../../live/agent/index.ts';
import type { HostStatus } from '../../../live/api/admin-types.ts';
import { AdminClient } from '../../../live/client/admin-client.ts';
import { type Address, findSystem } from '../../../live/client/running.ts';
import { Nearby } from '../../../live/wire/nearby.ts';
import { type Arguments, interruption, isSet, printNote, textOf } from '../../arguments.ts';
import { connectText } from '../inspect/connect-text.ts';
import { SITE_FILE } from '../install/layout.ts';
import {
  type ClusterFile,
  clusterUndo,
  dataFolder,
  knownCluster,
  readCluster,
} from '../options/cluster-file.ts';
import { describedDocker } from '../options/docker-options.ts';
import { describedGrants } from '../options/grant-options.ts';
import { type LoadPolicy, liveConfig } from '../options/system-options.ts';
import { commandLineOf, settingsOf } from '../settings/flags.ts';
import { isOwnHost } from '../settings/site-file.ts';
import { gatewayStart } from '../site/remembered.ts';
import { ownAgentCommand } from './agent-command.ts';
import { type Child, endWithParent, startChild } from './children.ts';
import { closeAgents } from './close-agents.ts';
import { startDoctorRounds } from './doctor-rounds.ts';
import { leavesRoot } from './leave-root.ts';
import { openLog } from './log.ts';
import { featuresOff, ownGpuSettings } from './own-gpus.ts';
import { ownHosts } from './own-hosts.ts';
import { putSessionFirst } from './session-first.ts';
import { untilInterrupted } from './until-interrupted.ts';

/** Timeout for a process to start, and for hosts to connect. */
const START_MS = 60_000;
const POLL_MS = 50;
const RESTART_MS = 1_000;
const MAX_RESTART_MS = 30_000;

/** Waits for the hosts of the gateway at this address, and then prints the start-up text. */
type NotifyReady = (address: Address, text: string) => Promise<void>;

/** `nbos up`: runs a gateway and its hosts on this machine until Ctrl-C. */
export async function serveAll(typed: Arguments, load: LoadPolicy): Promise<void> {
  endWithParent();
  putSessionFirst();
  const { given: start, isNew, site } = gatewayStart(typed);
  const data = dataFolder(start.data);
  refuseCommand(data);
  const isFirstOfSeveral =
    start.listen !== undefined &&
    isOwnHost(start) &&
    !isSet(typed, 'split') &&
    readCluster(data)?.hosts[0]?.devices !== undefined;
  if (start.listen !== undefined && !isFirstOfSeveral)
    throw new NbosError(
      'usage',
      `${start.config} has gateway.listen: its hosts are other machines`,
      'Start it with nbos gateway.',
    );
  if (start['listen-after-invite'] !== undefined && isSet(typed, 'split'))
    throw new NbosError(
      'usage',
      `--split: ${start.config} has gateway.listenAfterInvite`,
      'Leave --split out.',
    );
  const warn = (text: string): void => printNote(typed, `warning: ${text}`);
  const lendsOwn = isNew && !isSet(typed, 'split');
  // A gateway that other machines join ignores the site file's Python, but the local host needs it.
  const python = isFirstOfSeveral && site?.hosts.python;
  const given = {
    ...typed,
    ...(python && { python: typed['python'] ?? python }),
    ...(lendsOwn && (await ownGpuSettings(start, warn))),
  };
  const forget = clusterUndo(data);
  let isReady = false;
  const ready: NotifyReady = async ({ url, token }, text) => {
    const hosts = await untilHostsUp(
      new AdminClient({ url, token }),
      ownHosts(data, knownCluster(data)).map(({ host }) => host.id),
    );
    const off = await featuresOff(hosts, knownCluster(data), data);
    isReady = true;
    if (start.config === SITE_FILE) startDoctorRounds(SITE_FILE, data);
    notifyReady(given, url, [text, ...off].join('\n'));
  };
  try {
    const docker = describedDocker(start, readCluster(data)?.docker);
    const grants = describedGrants(start, readCluster(data)?.grants);
    // A gateway that drops root cannot share a process with hosts that need root.
    const isApart =
      isSet(given, 'split') || isSet(given, 'restart-gateway') || leavesRoot({ docker, grants });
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
  const { elastic, joins, site } = readCluster(data) ?? {};
  // Where other machines join, this machine's host is the site's own, and is never stopped.
  if (!elastic?.command || (joins && site)) return;
  throw new NbosError(
    'usage',
    `hosts of the system in ${data} are started by its --provision-command`,
    'Start its gateway: nbos gateway --data DIR.',
  );
}

async function serveTogether(
  given: Arguments,
  load: LoadPolicy,
  ready: NotifyReady,
): Promise<void> {
  // Imported lazily, because `nbos up --split` runs the gateway in a child process and does not
  // need the gateway's code itself.
  const { runGateway } = await import('./run-gateway.ts');
  const nearby = new Nearby();
  const gateway = await runGateway(given, load, nearby);
  const { data, cluster } = gateway;
  let agents: Agent[];
  try {
    agents = await agentsHere(data, cluster, nearby);
    await ready(gateway, gateway.text);
  } catch (error) {
    await gateway.close(false);
    throw error;
  }
  await untilInterrupted();
  await gateway.close(true);
  await closeAgents(agents);
}

/** Runs the gateway as a child process. Hosts are children too with --split, else in-process. */
async function serveSplit(given: Arguments, load: LoadPolicy, ready: NotifyReady): Promise<void> {
  const data = dataFolder(textOf(given, 'data'));
  const children: Child[] = [];
  let agents: Agent[] = [];
  let handOverMs = 0;
  try {
    const quiet = isSet(given, 'quiet') ? ['--quiet'] : [];
    const words = ['gateway', ...commandLineOf(settingsOf(given)), ...quiet];
    const { child, ready: url } = await startChild('the gateway', words, START_MS);
    children.push(child);
    const cluster = knownCluster(data);
    if (isSet(given, 'split')) {
      handOverMs = cluster.limits['handOverMs'] ?? 0;
      const started = await Promise.all(
        cluster.hosts.map(({ id }) =>
          startChild(`host ${id}`, ['agent', '--host', id, '--data', data], START_MS),
        ),
      );
      children.push(...started.map((each) => each.child));
    } else agents = await agentsHere(data, cluster);
    const { token } = findSystem({ ...process.env, NBOS_URL: url });
    const { config } = await liveConfig(cluster, load);
    const { replicas } = config;
    await ready({ url, token }, connectText({ url, token, cluster, replicas, data }));
    const restarts = isSet(given, 'restart-gateway');
    for (const each of children.slice(Number(restarts))) notifyExit(given, each, data);
    if (restarts) children[0] = await keepRestarting(child, words);
    await untilInterrupted();
  } finally {
    await Promise.all(children.map((child) => child.stop(handOverMs)));
    await closeAgents(agents);
  }
}

/**
 * Restarts a child whenever it ends, until Ctrl-C, and returns the last one. It never gives up,
 * because ending this process would also end the cells of its hosts.
 */
async function keepRestarting(first: Child, words: readonly string[]): Promise<Child> {
  const { signal } = interruption;
  const interrupted = untilInterrupted();
  for (let [child, delayMs] = [first, RESTART_MS]; ; ) {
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
async function agentsHere(data: string, cluster: ClusterFile, nearby?: Nearby): Promise<Agent[]> {
  const { runAgent } = await import('./run-agent.ts');
  const log = openLog(data, 'hosts', cluster.limits);
  return Promise.all(
    ownHosts(data, cluster).map(({ host, joinable }) =>
      runAgent({ data, cluster, host, joinable, log: log.child({ host: host.id }), nearby }),
    ),
  );
}

function notifyReady(given: Arguments, url: string, text: string): void {
  if (interruption.signal.aborted) return;
  process.stdout.write(`ready ${url}\n`);
  if (!isSet(given, 'quiet')) process.stdout.write(`${text}\n`);
}

/** Reports a child's exit and the command that restarts it. */
function notifyExit(given: Arguments, { name, pid, ended }: Child, data: string): void {
  const host = /^host (.*)$/.exec(name)?.[1];
  const again =
    host === undefined ? `npx nbos gateway --data ${data}` : ownAgentCommand(host, data);
  void ended.then((how) => {
    if (interruption.signal.aborted) return;
    printNote(given, `${name} (pid ${pid}) has ended: ${how}. To start it again: ${again}`);
  });
}

/** Waits until all hosts have connected, so that the first kernels need not wait for them. */
async function untilHostsUp(client: AdminClient, own: readonly string[]): Promise<HostStatus[]> {
  const late = performance.now() + START_MS;
  while (!interruption.signal.aborted) {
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
