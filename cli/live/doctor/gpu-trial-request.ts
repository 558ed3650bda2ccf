import { chmod, mkdir, mkdtemp, readFile, writeFile } from 'node:fs/promises';
import { homedir, hostname, tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import {
  AGENT_LIMITS,
  chownToContainerUser,
  parseContainerUser,
  removeTree,
} from '../../../live/agent/index.ts';
import { AdminClient } from '../../../live/client/admin-client.ts';
import {
  listRunningGateways,
  runningGatewaysFolder,
} from '../../../live/client/running-systems.ts';
import { nearestExistingPath } from '../../../live/doctor/checks/disk.ts';
import type { DoctorTrialCluster, GpuTrialOptions } from '../../../live/doctor/gpu/trial.ts';
import type { GpuTrialEvidence } from '../../../live/doctor/gpu/trial-transcript.ts';
import type { HostUnderCheck } from '../../../live/doctor/host-under-check.ts';
import { type NbosChildProcess, startChild } from '../../../live/launch/child-processes.ts';
import {
  DOCKER_SETTING_DEFINITIONS,
  filterSettings,
  type Settings,
} from '../../../live/site/settings.ts';
import { readSiteFile } from '../../../live/site/site-file.ts';
import { socketFolderPath } from '../../../live/site/socket-folder.ts';
import { interruptController } from '../../../util/async/ctrl-c-controller.ts';
import { settingsToArguments } from '../setting-flags.ts';

/** The private system of `nbos doctor --gpu`: an `nbos up` with the host's settings. */

const START_MS = 60_000;
const MAX_LOG_LINES = 200;
/** Parking is tried even where it is off, and a background cell is suspended at once. */
const TRIAL_OPTIONS = { parking: true, queueOrder: 'fair', timeSliceMs: 0, gpuSharing: 'managed' };

export function buildGpuTrialRequest(subject: HostUnderCheck, host: Settings): GpuTrialOptions {
  const { docker, grants, env, data } = subject;
  const site = host.config === undefined ? undefined : readSiteFile(host.config);
  const names = [hostname(), hostname().split('.')[0], basename(homedir()), docker?.image];
  const variables = ['USER', 'SUDO_USER', 'NBOS_TOKEN'].map((name) => env[name]);
  const secrets = [...names, ...variables].filter((name) => name !== undefined && name !== 'root');
  const options = Object.fromEntries(
    Object.entries(site?.options ?? {}).filter(([name]) => name in AGENT_LIMITS),
  );
  const facts = { containers: docker !== undefined, accounts: Boolean(grants?.accounts), options };
  const evidence = { facts, simulator: {}, steps: [], log: [], secrets: secrets as string[] };
  // The site's workspace, store, users and addresses stay out of the private system.
  const flags = filterSettings(
    { ...host, ...(docker && { image: docker.image }) },
    (name) =>
      ['python', 'kernel-env'].includes(name) ||
      (name in DOCKER_SETTING_DEFINITIONS && name !== 'workspace-mount'),
  );
  const python3 = grants?.environments?.[site?.gateway['kernel-spec'] ?? 'python3'];
  const content = {
    ...options,
    ...TRIAL_OPTIONS,
    ...(grants?.accounts && { accounts: { gatewayUser: grants.accounts.gatewayUser } }),
    ...(python3 && { environments: { python3 } }),
  };
  return {
    devices: host['gpu-device'] ?? site?.gateway['gpu-device'] ?? [],
    services: listRunningGateways()
      .filter((system) => system.data === data)
      .map((system) => new AdminClient(system)),
    evidence,
    interrupted: interruptController.signal,
    start: (gpus, parkedMoves) =>
      startSystem(
        subject,
        { ...flags, hosts: 1, 'take-gpus': 'always', 'gpu-device': gpus.map(({ uuid }) => uuid) },
        { ...content, parkedMoves },
        evidence,
      ),
  };
}

async function startSystem(
  subject: HostUnderCheck,
  flags: Settings,
  site: object,
  evidence: GpuTrialEvidence,
): Promise<DoctorTrialCluster> {
  const folder = await mkdtemp(join(tmpdir(), 'nbos-doctor-'));
  const [workspace, config] = [join(folder, 'work'), join(folder, 'site.json')];
  let data: string | undefined;
  let child: NbosChildProcess | undefined;
  let stopped: Promise<void> | undefined;
  const stop = async (): Promise<void> => {
    await child?.stop();
    await removeTree(folder);
    if (data === undefined) return;
    evidence.log.push(...(await warningsOf(data)));
    for (const path of [data, socketFolderPath(data)]) await removeTree(path);
  };
  try {
    // Saving is measured on the disk of the real data directory.
    data = await mkdtemp(join(await nearestExistingPath(subject.data), '.nbos-doctor-'));
    await mkdir(workspace);
    await writeFile(config, JSON.stringify(site));
    for (const path of [folder, workspace]) await chmod(path, 0o755);
    if (subject.docker && !subject.grants?.accounts)
      await chownToContainerUser(workspace, parseContainerUser(subject.docker.user));
    // With a registry of its own, other commands do not mistake this system for the newest one.
    const variables = {
      XDG_STATE_HOME: join(folder, 'state'),
      NBOS_URL: undefined,
      NBOS_TOKEN: undefined,
      NBOS_LOG_TO: undefined,
    };
    const words = ['up', '--quiet', ...settingsToArguments({ ...flags, config, data, workspace })];
    // Detached, so that Ctrl-C reaches only the doctor, which then stops the system in order.
    ({ child } = await startChild('the private system', words, START_MS, {
      variables,
      detached: true,
    }));
    const client = new AdminClient(listRunningGateways(runningGatewaysFolder(variables))[0]!);
    evidence.secrets.push(client.token);
    return { client, workspace, stop: () => (stopped ??= stop()) };
  } catch (error) {
    await stop();
    throw error;
  }
}

async function warningsOf(data: string): Promise<string[]> {
  const text = await readFile(join(data, 'logs', 'hosts.ndjson'), 'utf8').catch(() => '');
  return text
    .split('\n')
    .filter((line) => /"level":"(warn|error|fatal)"/.test(line))
    .slice(0, MAX_LOG_LINES);
}
