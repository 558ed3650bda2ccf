import { createSocket } from 'node:dgram';
import { mkdirSync } from 'node:fs';
import { isIP } from 'node:net';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { NbosError } from '../../../core/errors.ts';
import {
  type Agent,
  type AgentLogReader,
  createReplicaOpener,
  disableFailedOptions,
  type GpuAccessControl,
  HostAccountChecker,
  HostSetupService,
  type PeerListenAddress,
  type RuntimeFactory,
  readAgentState,
  startAgent,
} from '../../../live/agent/index.ts';
import { closeAgents } from '../../../live/launch/close-agents.ts';
import { installedHostDataFolder } from '../../../live/launch/install/installed-paths.ts';
import { openLog, openLogReader } from '../../../live/launch/log.ts';
import { createProcessFactory } from '../../../live/launch/run-agent.ts';
import { waitForInterrupt } from '../../../live/launch/until-interrupted.ts';
import { checkLimitConsistency } from '../../../live/options.ts';
import { type HostKeys, readHostKeys } from '../../../live/protocol/keys/host-keys.ts';
import { StoreCipher } from '../../../live/protocol/keys/store-encryption.ts';
import { AcceptedPeers } from '../../../live/protocol/wire/accepted-peers.ts';
import {
  endpointOf,
  type HostPort,
  isWildcard,
  needsIpv6,
  unbracketIpv6,
} from '../../../live/protocol/wire/addresses.ts';
import { resolveGrantSettings } from '../../../live/site/account-and-dataset-options.ts';
import { dataFolder } from '../../../live/site/cluster-file.ts';
import {
  createContainerFactory,
  logIfWorkspaceUnwritable,
  resolveDockerSettings,
} from '../../../live/site/docker-options.ts';
import {
  type AgentGpuSettings,
  detectHostGpus,
  resolveGpuSelection,
} from '../../../live/site/gpu-options.ts';
import { resolveHostId } from '../../../live/site/host-id.ts';
import { JoinedHostLimits } from '../../../live/site/host-limits.ts';
import { logMissingKernelEnv, parseKernelEnvFlag } from '../../../live/site/kernel-env.ts';
import { privateFolders, rejectPrivateFolderOverlap } from '../../../live/site/private-folders.ts';
import {
  openKernelStore,
  parseAddressOption,
  parseStoreUrl,
  readGivenOptions,
} from '../../../live/site/resolve-cluster-settings.ts';
import type { Settings } from '../../../live/site/settings.ts';
import { createSocketFolder } from '../../../live/site/socket-folder.ts';
import { portableStoreUrl } from '../../../live/stores/open-store.ts';
import { interruptController } from '../../../util/async/ctrl-c-controller.ts';
import { unwritableError } from '../../../util/files/output.ts';
import { type ParsedArguments, printNote, requireString } from '../../arguments.ts';

/** Time without an answer from the gateway before the first troubleshooting hint is printed. */
const QUIET_MS = 10_000;
const QUIET_AGAIN_MS = 300_000;
/** How long to retry until the gateway's name resolves and a route to it exists. */
const NAME_MS = 30_000;
const NAME_AGAIN_MS = 1_000;

interface Joining {
  id: string;
  data: string;
  keys: HostKeys;
  /** gateway addresses from --join, in the order in which this host tries them */
  gateways: HostPort[];
  reach: PeerListenAddress;
  workspace: string;
  hostLimits: JoinedHostLimits;
  log: Logger;
  logReader: AgentLogReader | undefined;
}

/** `nbos agent --join`: one host of a system whose gateway is elsewhere, until Ctrl-C. */
export async function runJoiningAgent(
  given: Settings,
  output: ParsedArguments,
  isInvited: boolean,
): Promise<void> {
  const keysFile = resolve(requireString(given, 'keys'));
  const join = given.join?.join(',') ?? '';
  const gateways = join.split(',').map((each) => parseAddressOption('join', each));
  const keys = await readHostKeys(keysFile);
  const id = resolveHostId(given.host, keys.host);
  const data = dataFolder(given.data);
  const workspace = workspaceOf(given.workspace);
  const docker = resolveDockerSettings(given, undefined);
  rejectPrivateFolderOverlap(data, { workspace, docker, store: given.store });
  const { options: stored } = await readAgentState(resolve(data, 'hosts', id));
  const hostLimits = new JoinedHostLimits(
    checkLimitConsistency(readGivenOptions(given).limits),
    stored,
  );
  const limits = hostLimits.atStart;
  const reach = await reachOf(given, gateways[0]!);
  const log = openLog(data, id, limits);
  const logReader = openLogReader(data, id);
  const place = { id, data, keys, gateways, reach, workspace, hostLimits, log, logReader };
  const gpus = await detectHostGpus(
    resolveGpuSelection(given),
    docker,
    log,
    limits,
    resolve(data, 'hosts', id),
  );
  const runtimes = await runtimesOf(given, place, gpus.gpuAccess).catch(async (error) => {
    // Build the image here, so that an invited host joins with a single command.
    if (!isInvited || error.code !== 'image-missing' || docker === undefined) throw error;
    const { buildImageIfMissing } = await import('../image-actions.ts');
    if (!(await buildImageIfMissing(docker, output))) throw error;
    return runtimesOf(given, place, gpus.gpuAccess);
  });
  const wait = new Acceptance(output, join, keysFile);
  const agent = await startJoined(given, place, { gpus, runtimes }, wait);
  const accepted = await Promise.race([wait.done.then(() => true), waitForInterrupt()]);
  if (accepted === true) process.stdout.write(`ready ${id}\n`);
  await waitForInterrupt();
  wait.close();
  await agent.handOver();
  await closeAgents([agent]);
  process.exit(0);
}

async function startJoined(
  given: Settings,
  { id, data, keys, gateways, reach, workspace, hostLimits, log, logReader }: Joining,
  { gpus, runtimes }: { gpus: AgentGpuSettings; runtimes: RuntimeFactory },
  wait: Acceptance,
): Promise<Agent> {
  const allowed = new AcceptedPeers(keys);
  const [endpoint = '', ...others] = gateways.map(endpointOf);
  const store = parseStoreUrl(given.store) ?? 'none';
  const limits = hostLimits.atStart;
  const accounts = new HostAccountChecker(id, installedHostDataFolder() === data);
  return startAgent({
    host: id,
    folder: join(data, 'hosts', id),
    runtimeDir: createSocketFolder(data),
    gateway: { endpoint, others, key: keys.gateway },
    keys: keys.pair,
    allowed,
    reach,
    runtimes,
    setup: runtimes.python ? new HostSetupService(runtimes.python, accounts) : undefined,
    workspace,
    log,
    logReader,
    asksGrants: true,
    onHosts: ({ hosts, revoked, options }, from) => {
      allowed.learn(hosts, revoked);
      if (from !== 'gateway') return;
      const pending = hostLimits.update(options);
      // Logged as an error, because warnings do not reach the terminal.
      if (pending.length > 0)
        log.error(`restart this agent to apply the gateway's ${pending.join(', ')}`);
      wait.accepted();
    },
    onAbandoned: () => {
      if (!interruptController.signal.aborted)
        log.error('no gateway within withoutGatewayMs: exiting');
      interruptController.abort();
    },
    onRefused: (why) => wait.refused(why),
    ...gpus,
    limits: await disableFailedOptions(limits, data, log),
    openReplica: (parts, fresh) => createReplicaOpener(hostLimits.current)(parts, fresh),
    store: openKernelStore(store, new StoreCipher(Buffer.from(keys.seal, 'hex')), limits),
    storeUrl: store === 'none' ? store : portableStoreUrl(store),
  });
}

/**
 * Resolves the workspace to an absolute path, and creates the directory if it is missing.
 * @throws NbosError file-unwritable
 */
function workspaceOf(given: string | undefined): string {
  const workspace = resolve(given ?? process.cwd());
  try {
    // A missing workspace is only a warning: with --workspace-mount, containers mount the workspace
    // themselves and do not use this directory.
    if (mkdirSync(workspace, { recursive: true }) !== undefined)
      process.stderr.write(
        `nbos: the workspace ${workspace} was missing and is empty now. Is it mounted?\n`,
      );
  } catch (error) {
    throw unwritableError(workspace, error);
  }
  return workspace;
}

async function runtimesOf(
  given: Settings,
  place: Joining,
  gpus: GpuAccessControl | undefined,
): Promise<RuntimeFactory> {
  const { id, data, keys, reach, workspace, log } = place;
  const docker = resolveDockerSettings(given, undefined);
  const limits = place.hostLimits.atStart;
  const kernelEnv = parseKernelEnvFlag(given) ?? [];
  logMissingKernelEnv(kernelEnv, log);
  const grants = resolveGrantSettings(given);
  if (docker !== undefined) {
    if (grants.accounts === undefined) logIfWorkspaceUnwritable(docker, workspace, log);
    return createContainerFactory({
      docker,
      workspace,
      kernelEnv,
      limits,
      log,
      host: id,
      folder: join(data, 'hosts', id),
      gateway: keys.gateway,
      gpus,
      hidden: privateFolders(data, given.store),
    });
  }
  if (!given['trust-network'])
    throw new NbosError(
      'bind-insecure',
      `${reach.listen} would accept kernels from the cluster, and without containers their code ` +
        'runs with all permissions of your account',
      'Add --docker, or --trust-network if you trust every user of the cluster with this account.',
    );
  return createProcessFactory(
    { workspace, python: given.python ?? '', kernelEnv, limits, grants },
    join(data, 'hosts', id),
    log,
  );
}

/**
 * The addresses on which this host listens and which it advertises.
 * @throws NbosError usage, gateway-unreachable if there is no route to the gateway
 */
async function reachOf(given: Settings, gateway: HostPort): Promise<PeerListenAddress> {
  const advertise = addressWithPort('advertise', given.advertise);
  const listen = addressWithPort('listen', given.listen);
  const own = advertise?.host ?? listen?.host;
  const isAny = own === undefined || isWildcard(own);
  const address = isAny ? await addressTowards(gateway) : own;
  return {
    listen: listen?.host ?? address,
    port: listen?.port ?? advertise?.port ?? 0,
    advertise: address,
    advertisePort: advertise?.port ?? 0,
  };
}

function addressWithPort(option: string, text: string | undefined): HostPort | undefined {
  if (text === undefined) return undefined;
  if (isIP(unbracketIpv6(text)) !== 0) return { host: unbracketIpv6(text), port: 0 };
  if (text.includes(':')) return parseAddressOption(option, text);
  return { host: parseAddressOption(option, `${text}:1`).host, port: 0 };
}

/** Retries `ownAddress`, because DNS may not work yet right after boot. */
async function addressTowards(gateway: HostPort): Promise<string> {
  const late = performance.now() + NAME_MS;
  for (;;) {
    try {
      return await ownAddress(gateway);
    } catch (error) {
      if (performance.now() > late || interruptController.signal.aborted) throw error;
      await sleep(NAME_AGAIN_MS);
    }
  }
}

/** The local address of the route to the given host. No packet is sent. */
async function ownAddress({ host, port }: HostPort): Promise<string> {
  const socket = createSocket((await needsIpv6(endpointOf({ host, port }))) ? 'udp6' : 'udp4');
  return new Promise<string>((done, reject) => {
    const fail = (error: Error): void =>
      reject(
        new NbosError(
          'gateway-unreachable',
          `--join: no route to ${host}: ${error.message}`,
          "Check the gateway's address and this machine's network, or give --advertise.",
        ),
      );
    socket.once('error', fail);
    // The callback receives DNS errors, although its declared type has no parameter.
    socket.connect(port, host, (error?: Error | null) => {
      if (error instanceof Error) fail(error);
      else done(socket.address().address);
    });
  }).finally(() => socket.close());
}

/** Waits for the gateway to accept this host, and prints troubleshooting hints meanwhile. */
class Acceptance {
  readonly done: Promise<void>;
  readonly #notify: (text: string) => void;
  #timer: NodeJS.Timeout;
  #resolve: () => void = () => undefined;
  #why = '';

  constructor(output: ParsedArguments, gateway: string, keysFile: string) {
    this.#notify = (text) => printNote(output, text);
    this.done = new Promise((resolve) => {
      this.#resolve = resolve;
    });
    const text =
      `no answer from ${gateway} yet, retrying. Check that a gateway runs there with --listen, ` +
      `that its port is open to this machine, and that ${keysFile} comes from nbos keys of that ` +
      "gateway's data directory: with keys of another it does not answer";
    const remind = (): void => {
      this.#notify(text);
      this.#timer = setTimeout(remind, QUIET_AGAIN_MS);
    };
    this.#timer = setTimeout(remind, QUIET_MS);
  }

  accepted(): void {
    clearTimeout(this.#timer);
    this.#why = '';
    this.#resolve();
  }

  /** Prints why the gateway refused this host, unless the reason is the same as last time. */
  refused(why: string): void {
    if (why === this.#why) return;
    this.#why = why;
    this.#notify(
      `key-invalid: the gateway refuses this host: ${why}. To renew its keys, run ` +
        "nbos keys --hosts ID --renew --data DIR with the gateway's data directory, and copy them here; retrying",
    );
  }

  close(): void {
    clearTimeout(this.#timer);
  }
}
