import { existsSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { resolve } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import {
  createEngineClient,
  DEFAULT_DOCKER_SETTINGS,
  type DockerSettings,
} from '../../../live/agent/index.ts';
import { AdminClient, findKernelByName } from '../../../live/client/admin-client.ts';
import {
  findGatewayAddress,
  findGatewayByDataFolder,
  listRunningGateways,
  normalizeGatewayUrl,
} from '../../../live/client/running-systems.ts';
import {
  diagnoseContainerExit,
  findKernelDeaths,
} from '../../../live/doctor/diagnose-kernel-deaths.ts';
import { QUICK_CHECKS, runDoctorChecks } from '../../../live/doctor/doctor.ts';
import type { DoctorFinding } from '../../../live/doctor/finding.ts';
import { findingsSummaryText, findingText } from '../../../live/doctor/findings-text.ts';
import { reportText } from '../../../live/doctor/gpu/report.ts';
import type { HostUnderCheck } from '../../../live/doctor/host-under-check.ts';
import {
  installedHostDataFolder,
  SITE_FILE,
  UNIT_FILE,
} from '../../../live/launch/install/installed-paths.ts';
import { missingSystemSettings } from '../../../live/launch/install/system-settings.ts';
import { resolveGrantSettings } from '../../../live/site/account-and-dataset-options.ts';
import { dataFolder, gatewayDataFolder, readClusterFile } from '../../../live/site/cluster-file.ts';
import { resolveDockerSettings } from '../../../live/site/docker-options.ts';
import { warnIfSimulatorOption } from '../../../live/site/effective-settings.ts';
import { jupyterLabSearchPaths } from '../../../live/site/jupyterlab-paths.ts';
import type { Settings } from '../../../live/site/settings.ts';
import { gatewayRunsKernels, readSiteFile } from '../../../live/site/site-file.ts';
import { removedOptionsWarnings } from '../../../util/config/removed-options.ts';
import { unwritableError } from '../../../util/files/output.ts';
import {
  getNumber,
  getString,
  isFlagSet,
  type ParsedArguments,
  printNote,
  printResult,
} from '../../arguments.ts';
import { storedAgentArguments } from '../serve/joined-host-arguments.ts';
import { resolveHostSettings } from '../setting-flags.ts';
import { buildGpuTrialRequest } from './gpu-trial-request.ts';

/** `nbos doctor`: checks this host, or diagnoses a dead kernel. Exits with 1 on a problem. */
export async function runDoctorCommand(given: ParsedArguments): Promise<void> {
  const notify = (finding: DoctorFinding): void => {
    if (!isFlagSet(given, 'json')) printResult(given, findingText(finding), undefined);
  };
  const findings = await runChecksFromFlags(given, notify);
  printResult(given, findingsSummaryText(findings), findings);
  if (findings.some(({ level }) => level === 'problem')) process.exitCode = 1;
}

/** Runs the checks that the flags of `nbos doctor` ask for, and tells each finding at once. */
export async function runChecksFromFlags(
  given: ParsedArguments,
  notify: (finding: DoctorFinding) => void,
): Promise<DoctorFinding[]> {
  const host = resolveHostSettings(
    storedAgentArguments(given) ?? withRememberedSite(given) ?? withInstalledSite(given),
  );
  const [kernel, container] = [getString(given, 'kernel'), getString(given, 'container')];
  const isOfHost = kernel === undefined && container === undefined;
  if (isOfHost && isFlagSet(given, 'gpu')) return examineGpus(given, host, notify);
  if (getString(given, 'report') !== undefined)
    throw new NbosError('usage', '--report needs --gpu, without --kernel or --container');
  if (isOfHost)
    return runDoctorChecks(
      described(given, host),
      notify,
      isFlagSet(given, 'quick') ? { checks: QUICK_CHECKS } : {},
    );
  const findings: DoctorFinding[] = [];
  if (kernel !== undefined)
    findings.push(...(await kernelDeaths(gatewayDataFolder(host.data), kernel)));
  if (container !== undefined)
    findings.push(
      ...(await diagnoseContainerExit(
        createEngineClient(host.docker ?? DEFAULT_DOCKER_SETTINGS.engine, process.env),
        container,
      )),
    );
  findings.forEach(notify);
  return findings;
}

/**
 * With --data alone, adds the site file with which that directory's gateway last started.
 * @throws NbosError file-not-found
 */
function withRememberedSite(given: ParsedArguments): ParsedArguments | undefined {
  const data = getString(given, 'data');
  // Diagnosing a dead kernel reads only logs, so it needs no site file.
  if (data === undefined || (given['config'] ?? given['kernel']) !== undefined) return undefined;
  let config: string | undefined;
  try {
    config = readClusterFile(dataFolder(data))?.site?.path;
  } catch (error) {
    printNote(given, `warning: no site file is used: ${(error as Error).message}`);
  }
  if (config === undefined) return undefined;
  if (!existsSync(config))
    throw new NbosError(
      'file-not-found',
      `the system in ${data} is described by ${config}, which is not there`,
      'Put it back, or name another file with --config.',
    );
  printNote(given, `using ${config}`);
  return { ...given, config };
}

/** On a server of `nbos install`, root examines that site unless the flags name another. */
function withInstalledSite(given: ParsedArguments): ParsedArguments {
  const data = process.getuid?.() === 0 ? installedHostDataFolder() : undefined;
  if (data !== undefined && (given['config'] ?? given['data']) === undefined)
    return storedAgentArguments({ ...given, data }) ?? given;
  const isInstalled = process.getuid?.() === 0 && [UNIT_FILE, SITE_FILE].every(existsSync);
  if (!isInstalled || (given['config'] ?? given['data']) !== undefined) return given;
  printNote(given, `using ${SITE_FILE}`);
  return { ...given, config: SITE_FILE };
}

/**
 * Runs all checks and the GPU trial, and writes the report, also after failures and Ctrl-C.
 * @throws NbosError file-unwritable
 */
async function examineGpus(
  given: ParsedArguments,
  host: Settings,
  notify: (finding: DoctorFinding) => void,
): Promise<DoctorFinding[]> {
  const [subject, path] = [described(given, host), getString(given, 'report')];
  const gpuTrial = buildGpuTrialRequest(subject, host);
  if (path === undefined) return runDoctorChecks({ ...subject, gpuTrial }, notify);
  const refuse = (error: unknown): never => {
    throw unwritableError(path, error);
  };
  // Opened first, so that a wrong path does not cost a whole trial.
  const file = await open(path, 'w').catch(refuse);
  try {
    const findings = await runDoctorChecks({ ...subject, gpuTrial }, notify);
    await file.writeFile(await reportText(gpuTrial.evidence, findings)).catch(refuse);
    printNote(given, `wrote ${path}`);
    return findings;
  } finally {
    await file.close();
  }
}

/**
 * Finds the crashes of a kernel, given its id or its notebook. The logs have only ids, so a name
 * needs the gateway. An id also works without a gateway, and after the kernel was shut down.
 * @throws NbosError kernel-unknown, or why the gateway could not be asked
 */
async function kernelDeaths(data: string, name: string): Promise<DoctorFinding[]> {
  let id: string;
  try {
    const { kernels } = await new AdminClient(findGatewayByDataFolder(data)).status();
    id = findKernelByName(kernels, name).id;
  } catch (error) {
    if (!(error instanceof NbosError)) throw error;
    const findings = await findKernelDeaths(data, name);
    if (/^[0-9a-f-]+$/.test(name) || findings.some(({ level }) => level === 'problem'))
      return findings;
    throw new NbosError(
      error.code,
      `--kernel ${name}: ${error.message}`,
      `${error.hint} A kernel that no longer runs can be named only by its id.`,
    );
  }
  return findKernelDeaths(data, id, true);
}

/**
 * Reads from the site file what `nbos doctor` can check about the gateway: the TLS files, if they
 * are on this machine, and the URL, if the gateway runs here or NBOS_TOKEN is set.
 */
function ofGateway({
  config,
}: Settings): Pick<HostUnderCheck, 'certificate'> & Pick<Settings, 'url' | 'data'> {
  const gateway = config === undefined ? {} : readSiteFile(config).gateway;
  const { url, 'tls-cert': tlsCert, 'tls-key': tlsKey, 'behind-proxy': behindProxy } = gateway;
  const isHere =
    url !== undefined &&
    listRunningGateways().some((each) => each.url === normalizeGatewayUrl(url));
  const name = url === undefined || behindProxy ? '' : new URL(url).hostname;
  const hasFiles = tlsCert !== undefined && tlsKey !== undefined && existsSync(tlsCert);
  return {
    url: isHere || process.env['NBOS_TOKEN'] ? url : undefined,
    // Unless hosts join from elsewhere, they use the gateway's data directory.
    data: gatewayRunsKernels(gateway) ? gateway.data : undefined,
    certificate: hasFiles ? { cert: tlsCert, key: tlsKey, name } : undefined,
  };
}

function unusedOptionsOf({ config }: Settings): string[] {
  if (config === undefined) return [];
  const { options, removed } = readSiteFile(config);
  const found = removedOptionsWarnings(config, removed);
  for (const [name, value] of Object.entries(options))
    warnIfSimulatorOption(name, value, (_, why) => found.push(`${name} ${why}`));
  return found;
}

/** The container settings to check. The default image is the one in the site's cluster.json. */
function dockerOf(host: Settings, data: string): DockerSettings | undefined {
  const docker = resolveDockerSettings(host, undefined);
  if (docker === undefined || (host.image ?? host.keys) !== undefined) return docker;
  try {
    return { ...docker, image: readClusterFile(data)?.docker?.image ?? docker.image };
  } catch {
    // cluster.json is damaged, or this user may not read it. Check the default image instead.
    return docker;
  }
}

/** Undefined if no gateway has run with this data directory, or this user may not read it. */
function labPlacesOf({ python }: Settings, data: string): HostUnderCheck['labPlaces'] {
  try {
    const cluster = readClusterFile(data);
    return cluster && jupyterLabSearchPaths({ ...cluster, python: python || cluster.python });
  } catch {
    return undefined;
  }
}

/**
 * Builds the configuration that `nbos doctor` examines from the flags and the host's settings.
 * @throws NbosError usage, config-bad-value
 */
function described(given: ParsedArguments, host: Settings): HostUnderCheck {
  const { certificate, url, data } = ofGateway(host);
  const docker = dockerOf(host, dataFolder(host.data ?? data));
  const gateway = getString(given, 'gateway') ?? url;
  const port = getNumber(given, 'port');
  const store = host.store ?? '';
  if (docker !== undefined && host.python !== undefined)
    throw new NbosError('usage', '--python has no effect with --docker: the image has its own');
  return {
    engine: docker && createEngineClient(docker.engine, process.env),
    docker,
    workspace: resolve(host.workspace ?? process.cwd()),
    data: dataFolder(host.data ?? data),
    store: store === 'none' ? '' : store,
    // The gateway's own host needs no link from outside.
    join:
      data !== undefined && host.keys === undefined && given['join'] === undefined
        ? undefined
        : host.join?.join(',') || undefined,
    keys: host.keys || undefined,
    gateway:
      gateway === undefined
        ? undefined
        : findGatewayAddress({
            ...process.env,
            NBOS_URL: normalizeGatewayUrl(gateway, '--gateway'),
          }),
    ports: port === undefined ? [] : [port],
    python: host.python ?? '',
    env: process.env,
    certificate,
    grants: resolveGrantSettings(host),
    installationLacks:
      host.config === SITE_FILE && existsSync(UNIT_FILE) ? missingSystemSettings() : undefined,
    unusedOptions: unusedOptionsOf(host),
    labPlaces: labPlacesOf(host, dataFolder(host.data ?? data)),
  };
}
