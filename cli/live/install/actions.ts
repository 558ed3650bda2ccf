import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { NbosError } from '../../../core/errors.ts';
import { pluralize } from '../../../core/number-text.ts';
import { AdminClient } from '../../../live/client/admin-client.ts';
import { findGatewayByDataFolder } from '../../../live/client/running-systems.ts';
import { findingText } from '../../../live/doctor/findings-text.ts';
import {
  commandSucceeds,
  InstallActionRunner,
} from '../../../live/launch/install/install-action-runner.ts';
import {
  AGENT_DATA_FOLDER,
  CHECKSUMS_FILE,
  GATEWAY_DATA_FOLDER,
  type InstalledSiteFile,
  installedHostDataFolder,
  newSiteFile,
  SELF_SIGNED_TLS_PATHS,
  SERVICE_NAME,
  SITE_FILE,
  systemdUnitText,
  UNIT_FILE,
} from '../../../live/launch/install/installed-paths.ts';
import { installJupyterLab } from '../../../live/launch/install/jupyterlab.ts';
import {
  assertServiceRuns,
  checkHostnameResolves,
  ensureSelfSignedCert,
  findNonRootOwnedPath,
  prepareKernelPython,
  readCertificate,
  serviceCommandLine,
} from '../../../live/launch/install/prepare-server.ts';
import {
  applySystemSettings,
  createSharedFolder,
  revertSystemSettings,
} from '../../../live/launch/install/system-settings.ts';
import { dataFolder, readClusterFile } from '../../../live/site/cluster-file.ts';
import { gatewayRunsKernels, readSiteFile } from '../../../live/site/site-file.ts';
import { TEMPORARY_FOLDER } from '../../../live/stores/file-store.ts';
import {
  getNumber,
  isFlagSet,
  type ParsedArguments,
  printNote,
  printResult,
} from '../../arguments.ts';
import { runChecksFromFlags } from '../doctor/actions.ts';
import { joinedHostId } from '../serve/joined-host-arguments.ts';
import {
  applyHostsFlag,
  installAdditionalHost,
  reinstallHostCommandText,
} from './additional-hosts.ts';
import { ensureDockerImageAndNetwork } from './prepare-docker.ts';
import { applyFlagsToSite } from './site-flags.ts';

/** The wanted site file, while the doctor checks it. */
const CANDIDATE = `${SITE_FILE}.new`;
const START_MS = 180_000;
const POLL_MS = 250;

/** `nbos install`: sets this machine up as a shared server. Each step is skipped if it is done. */
export async function install(given: ParsedArguments): Promise<void> {
  const machine = machineFor(given, 'install');
  const warn = (text: string): void => printNote(given, `warning: ${text}`);
  const program = serviceCommandLine();
  if ((given['join'] ?? installedHostDataFolder()) !== undefined)
    return installAdditionalHost(machine, given, program);
  refuseSecondSite();
  const site = wantedSite(machine, given);
  const {
    url,
    tlsCert,
    data = GATEWAY_DATA_FOLDER,
  } = site.gateway as Record<string, string | undefined>;
  if (url !== undefined) await checkHostnameResolves(url);
  const formerUrl = existsSync(SITE_FILE) ? readSiteFile(SITE_FILE).gateway.url : undefined;
  if (!site.docker && !machine.isChanged(SITE_FILE))
    site.python = await prepareKernelPython(machine, site.python);
  if (site.python) printNote(given, `kernels use ${site.python} (--python names another)`);
  const noLab = site.gateway?.['jupyterlab'] ? '' : installJupyterLab(machine);
  if (noLab !== '')
    warn(
      `JupyterLab or its extensions were not installed: ${noLab}\n  It needs python3-venv and a network. Run this command again with both.`,
    );
  for (const path of [...program, site.python ?? '/'].flatMap(
    (each) => findNonRootOwnedPath(each) ?? [],
  ))
    warn(`the service runs code from ${path} as root, so its owner can become root`);

  if (!commandSucceeds(['id', SERVICE_NAME]))
    machine.run([
      'useradd',
      '--system',
      '--user-group',
      '--home-dir',
      GATEWAY_DATA_FOLDER,
      '--shell',
      '/usr/sbin/nologin',
      SERVICE_NAME,
    ]);
  const text = `${JSON.stringify(site, null, 2)}
`;
  // Settings that fail the check must not reach a service that works. Before there is one, they
  // are kept, so that the next run needs only the corrected flag.
  const isInstalled = existsSync(UNIT_FILE);
  let hasNewSite = !isInstalled && (await machine.write(SITE_FILE, text));
  const isSelfSigned =
    url !== undefined &&
    tlsCert === SELF_SIGNED_TLS_PATHS.tlsCert &&
    (await ensureSelfSignedCert(machine, url));
  const wasRunning = commandSucceeds(['systemctl', 'is-active', SERVICE_NAME]);
  if (machine.isDryRun && site.docker)
    printNote(given, "would make the kernels' Docker image and network, if missing");
  if (machine.isDryRun) printNote(given, 'would run: nbos doctor');
  else {
    writeFileSync(CANDIDATE, text);
    await check(given, isInstalled).finally(() => rmSync(CANDIDATE));
  }
  if (isInstalled) hasNewSite = await machine.write(SITE_FILE, text);
  const hasNewUnit = await machine.write(
    UNIT_FILE,
    systemdUnitText(program, [site.workspace ?? '/', data]),
  );
  await applySystemSettings(machine, program);
  try {
    if (!isInstalled && site.workspace) createSharedFolder(machine, site.workspace);
  } catch (error) {
    // The workspace may be on a file server that denies root access, as with NFS root squashing.
    warn(`users have no shared folder: ${(error as Error).message}`);
  }
  machine.run(['systemctl', 'daemon-reload']);
  if (!machine.isDryRun) assertServiceRuns(program);
  machine.run(['systemctl', 'enable', '--now', SERVICE_NAME]);
  if (machine.isDryRun) return printResult(given, 'Nothing was changed.', { site });

  if (isSelfSigned)
    warn(
      `the certificate is self-signed, so browsers warn, and other clients need a copy of ${tlsCert}.\n` +
        `  Its SHA-256 fingerprint is ${readCertificate(SELF_SIGNED_TLS_PATHS.tlsCert)?.fingerprint256}.\n` +
        '  To replace it: sudo nbos install --tls-cert FILE --tls-key FILE',
    );
  if (isInstalled && formerUrl !== undefined && formerUrl !== url)
    warn(
      `existing sign-in links begin with ${formerUrl}. Tell their owners to change that to ${url}; the tokens stay valid.`,
    );
  if (wasRunning && (hasNewSite || hasNewUnit))
    return printResult(given, RESTART_TEXT, { url, needsRestart: true });
  const gpus = await untilServing(dataFolder(readSiteFile(SITE_FILE).gateway.data));
  // Other servers mount the store before any kernel has been saved in it.
  if (readClusterFile(data)?.store === '')
    mkdirSync(join(data, 'store', TEMPORARY_FOLDER), { recursive: true, mode: 0o700 });
  if (gpus === 0)
    warn(`no GPU was found. Install NVIDIA's driver, then: sudo systemctl restart ${SERVICE_NAME}`);
  printResult(given, installSuccessText(url, gpus, process.env['SUDO_USER']), {
    url,
    gpus,
    needsRestart: false,
  });
}

/** `nbos uninstall`: removes the service. All data stays, so that `nbos install` brings it back. */
export function uninstall(given: ParsedArguments): void {
  const machine = machineFor(given, 'uninstall');
  const isInstalled = existsSync(UNIT_FILE);
  const hostData = installedHostDataFolder();
  if (isInstalled) {
    machine.run(['systemctl', 'disable', '--now', SERVICE_NAME]);
    revertSystemSettings(machine);
    machine.remove(UNIT_FILE);
    machine.run(['systemctl', 'daemon-reload']);
  }
  const removed = isInstalled && !machine.isDryRun;
  const kept =
    hostData === undefined
      ? `Users' files, variables and tokens, ${SITE_FILE} and the account ${SERVICE_NAME} stay.\nTo bring it back: sudo nbos install`
      : `${hostData} and the users' accounts stay.\nTo bring it back: ${reinstallHostCommandText(hostData) || 'invite this machine again'}\nTo take it out for good, run on the first server: sudo nbos hosts remove ${joinedHostId({ data: hostData }) ?? 'ID'}`;
  const text = removed
    ? `The service is removed. ${kept}`
    : `Nothing was changed${isInstalled ? '' : `: there is no ${UNIT_FILE}`}.`;
  printResult(given, text, { removed });
}

/** @throws NbosError change-refused on a former host, which still mounts its site's homes */
function refuseSecondSite(): void {
  const rejoin =
    existsSync(SITE_FILE) || process.getuid?.() !== 0 ? '' : reinstallHostCommandText();
  if (rejoin === '') return;
  throw new NbosError(
    'change-refused',
    'this machine has joined another server, and this command would found a second site',
    `To join again: ${rejoin}. For a site of its own, first unmount the other server's directories and delete ${AGENT_DATA_FOLDER}.`,
  );
}

function machineFor(given: ParsedArguments, command: string): InstallActionRunner {
  const isDryRun = isFlagSet(given, 'dry-run');
  if (!isDryRun && process.getuid?.() !== 0)
    throw new NbosError(
      'usage',
      `nbos ${command} needs root`,
      'Run it with sudo, or add --dry-run.',
    );
  if (!isDryRun && !existsSync('/run/systemd/system'))
    throw new NbosError(
      'usage',
      'this machine does not run systemd',
      'Start the server with nbos up.',
    );
  // Users must be able to read what is installed, and the service registers in root's own home.
  process.umask(0o022);
  process.env['HOME'] = userInfo().homedir;
  for (const name of ['XDG_STATE_HOME', 'NBOS_URL', 'NBOS_TOKEN']) delete process.env[name];
  return new InstallActionRunner(CHECKSUMS_FILE, isDryRun, (text) => printNote(given, text));
}

/** @throws NbosError file-exists if the flags ask for a change of a file that was edited */
function wantedSite(machine: InstallActionRunner, given: ParsedArguments): InstalledSiteFile {
  const hosts = getNumber(given, 'hosts');
  if (!existsSync(SITE_FILE)) return applyHostsFlag(applyFlagsToSite(newSiteFile(), given), hosts);
  if (!gatewayRunsKernels(readSiteFile(SITE_FILE).gateway))
    throw new NbosError(
      'file-exists',
      `${SITE_FILE} describes a site of several machines, and nbos install sets up a single server`,
      'Use the units nbos-gateway and nbos-agent: see docs/reference/setups.md.',
    );
  const before: InstalledSiteFile = JSON.parse(readFileSync(SITE_FILE, 'utf8'));
  const site = applyHostsFlag(applyFlagsToSite(before, given), hosts);
  refuseLeavingData(before, site);
  if (!machine.isChanged(SITE_FILE) || isDeepStrictEqual(site, applyFlagsToSite(before, {})))
    return site;
  process.stderr.write(`${JSON.stringify(site, null, 2)}\n`);
  throw new NbosError(
    'file-exists',
    `${SITE_FILE} has your changes, so these flags were not applied`,
    'Edit it to read as above, and run sudo nbos install again.',
  );
}

/** @throws NbosError change-refused if a new --data would leave the users and variables behind */
function refuseLeavingData(before: InstalledSiteFile, site: InstalledSiteFile): void {
  const from = String(before.gateway?.['data'] ?? GATEWAY_DATA_FOLDER);
  const to = String(site.gateway?.['data'] ?? GATEWAY_DATA_FOLDER);
  if (from === to || readClusterFile(from) === undefined || readClusterFile(to) !== undefined)
    return;
  throw new NbosError(
    'change-refused',
    `--data: this server's users and variables are in ${from}, and not in ${to}`,
    `Move them first, which interrupts running cells: sudo systemctl stop ${SERVICE_NAME} && sudo mv -T ${from} ${to}`,
  );
}

/** Runs the doctor, after making the image and network of kernels. Stops at a problem. */
async function check(given: ParsedArguments, isInstalled: boolean): Promise<void> {
  const { gateway } = readSiteFile(CANDIDATE);
  const { port, 'trust-users': isTrusting } = gateway;
  await ensureDockerImageAndNetwork(gateway, given);
  printNote(given, 'running: nbos doctor');
  const findings = await runChecksFromFlags(
    { config: CANDIDATE, ...(!isInstalled && { port }) },
    (finding) => printNote(given, findingText(finding).trimEnd()),
  );
  // The gateway would refuse its only host for a network that is open between users. A difference
  // of another host is no reason to leave this one as it is.
  const problems = findings.filter(
    ({ level, check }) =>
      (level === 'problem' && check !== 'same hosts') ||
      (check === 'network' && level !== 'ok' && !isTrusting),
  );
  if (problems.length === 0) return;
  throw new NbosError(
    'change-refused',
    `the service was not ${isInstalled ? 'changed' : 'started'}: ${problems.map(({ found }) => found).join('; ')}`,
    "Follow the doctor's advice, and run sudo nbos install again.",
  );
}

/** Waits until the service's host has connected, and returns the number of its GPUs. */
async function untilServing(data: string): Promise<number> {
  let why = '';
  for (const end = performance.now() + START_MS; performance.now() < end; await sleep(POLL_MS)) {
    try {
      const { hosts } = await new AdminClient(findGatewayByDataFolder(data)).status();
      if (hosts.length > 0 && hosts[0]!.state !== 'down')
        return hosts.reduce((sum, { gpus }) => sum + gpus, 0);
      why = 'its host has not connected';
    } catch (error) {
      why = (error as Error).message;
    }
    if (commandSucceeds(['systemctl', 'is-active', SERVICE_NAME])) continue;
    why = 'it has exited';
    break;
  }
  throw new NbosError(
    'child-failed',
    `the service does not answer: ${why}`,
    `Its log says more: sudo journalctl -u ${SERVICE_NAME} -n 30`,
  );
}

const RESTART_TEXT = `The service still runs with its old settings. To restart it once no cell runs:
  sudo nbos hosts drain h1 --wait 12h && sudo systemctl restart ${SERVICE_NAME} && sudo nbos install
  sudo nbos hosts enable h1`;

/** The installer's last message. Every user needs a Unix account, and root's is refused. */
export function installSuccessText(
  url: string | undefined,
  gpus: number,
  sudoUser = 'root',
): string {
  const adminCommands =
    sudoUser === 'root'
      ? `sudo useradd --create-home YOUR_NAME   # unless you have a Unix account here
  sudo nbos token add YOUR_NAME --admin`
      : `sudo nbos token add ${sudoUser} --admin`;
  return `NotebookOS serves ${pluralize(gpus, 'GPU')}${url === undefined ? '' : ` at ${url}`}
Everybody with a Unix account here gets a sign-in link from: nbos login
Make a token for yourself as administrator, and a link for each person who only has a browser:
  ${adminCommands}
  sudo nbos users add NAME --create-accounts
To add another GPU server: sudo nbos invite`;
}
