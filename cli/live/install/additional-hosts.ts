import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { shellQuote } from '../../../core/config/shell-quote.ts';
import { NbosError } from '../../../core/errors.ts';
import { findingText } from '../../../live/doctor/findings-text.ts';
import {
  commandSucceeds,
  type InstallActionRunner,
} from '../../../live/launch/install/install-action-runner.ts';
import {
  AGENT_DATA_FOLDER,
  AGENT_LISTEN_ADDRESS,
  type InstalledSiteFile,
  installedHostDataFolder,
  SERVICE_NAME,
  systemdUnitText,
  UNIT_FILE,
} from '../../../live/launch/install/installed-paths.ts';
import { assertServiceRuns } from '../../../live/launch/install/prepare-server.ts';
import { applySystemSettings } from '../../../live/launch/install/system-settings.ts';
import { decodeInvitation } from '../../../live/protocol/keys/invitation.ts';
import { getString, type ParsedArguments, printNote, printResult } from '../../arguments.ts';
import { runChecksFromFlags } from '../doctor/actions.ts';
import { promptForSecret } from '../read-secret.ts';
import {
  joinedHostId,
  joiningAgentArguments,
  storedAgentArguments,
} from '../serve/joined-host-arguments.ts';
import { resolveHostSettings } from '../setting-flags.ts';
import { ensureDockerImageAndNetwork } from './prepare-docker.ts';

/** `nbos install --join` adds a machine to a site, and `--hosts` limits the number of hosts. */

const SITE_FLAGS = [
  'url',
  'tls-cert',
  'tls-key',
  'workspace',
  'python',
  'docker',
  'image',
  'network',
  'hosts',
];

/**
 * Applies --hosts to the site file. A server that was installed before 0.6.0 also gets the address
 * on which it listens for other hosts.
 */
export function applyHostsFlag(
  site: InstalledSiteFile,
  hosts: number | undefined,
): InstalledSiteFile {
  if (hosts === undefined) return site;
  const address = site.gateway?.['listen'] === undefined && {
    listenAfterInvite: AGENT_LISTEN_ADDRESS,
  };
  return { ...site, gateway: { ...address, ...site.gateway, hosts } };
}

/** A machine that has already joined needs no invitation, so do not block on standard input. */
export async function installAdditionalHost(
  machine: InstallActionRunner,
  given: ParsedArguments,
  program: readonly string[],
): Promise<void> {
  const misplaced = SITE_FLAGS.find((name) => given[name] !== undefined);
  if (misplaced !== undefined)
    throw new NbosError('usage', `--${misplaced}: a host takes that from the first server`);
  if (existsSync(UNIT_FILE) && installedHostDataFolder() === undefined)
    throw new NbosError(
      'change-refused',
      '--join: this machine is a server of its own',
      'Run this on the new machine, or first run sudo nbos uninstall here.',
    );
  const data = resolve(getString(given, 'data') ?? installedHostDataFolder() ?? AGENT_DATA_FOLDER);
  if (machine.isDryRun) printNote(given, 'would fetch the site file, and run: nbos doctor');
  const shared = machine.isDryRun ? ['/home'] : await enrol(given, data);
  const wasRunning = commandSucceeds(['systemctl', 'is-active', SERVICE_NAME]);
  const hasNewUnit = await machine.write(UNIT_FILE, systemdUnitText(program, shared, data));
  await applySystemSettings(machine, program);
  machine.run(['systemctl', 'daemon-reload']);
  if (!machine.isDryRun) assertServiceRuns(program);
  machine.run(['systemctl', 'enable', '--now', SERVICE_NAME]);
  const text =
    wasRunning && hasNewUnit
      ? `The service still runs with its old settings. Drain this host, and run: sudo systemctl restart ${SERVICE_NAME}`
      : 'The service is started. On the first server, sudo nbos hosts shows when it is up.';
  printResult(given, machine.isDryRun ? 'Nothing was changed.' : text, { data });
}

/** The command that installs a machine again which has joined with `data`; '' if it has not. */
export function reinstallHostCommandText(data = AGENT_DATA_FOLDER): string {
  const host = joinedHostId({ data });
  const place = data === AGENT_DATA_FOLDER ? '' : ` --data ${shellQuote(data)}`;
  return host === undefined ? '' : `sudo nbos install --join ${host}${place}`;
}

/** Fetches keys and settings, and checks this machine. Returns the directories that hosts share. */
async function enrol(given: ParsedArguments, data: string): Promise<string[]> {
  const invitation = await givenInvitation(given, data);
  if (invitation !== '') refuseUnmounted(decodeInvitation(invitation).sharedPaths ?? []);
  const joined = await joiningAgentArguments(
    { data, host: getString(given, 'join') || undefined },
    invitation,
  );
  if (joined === undefined)
    throw new NbosError(
      'usage',
      '--join needs an invitation',
      'Run sudo nbos invite on the first server, and here the command that it prints.',
    );
  const settings = resolveHostSettings(joined);
  const { workspace = '/', store = '' } = settings;
  const shared = [workspace, ...(store.startsWith('file:') ? [store.slice('file:'.length)] : [])];
  refuseUnmounted(shared);
  await ensureDockerImageAndNetwork(settings, given);
  printNote(given, 'running: nbos doctor');
  const findings = await runChecksFromFlags({ data }, (each) =>
    printNote(given, findingText(each).trimEnd()),
  );
  if (findings.every(({ level }) => level !== 'problem')) return shared;
  throw new NbosError(
    'change-refused',
    'the service was not set up',
    "Follow the doctor's advice, and run this command again.",
  );
}

/**
 * Reads the invitation to join a site; '' if there is none. The invitation comes through a pipe,
 * because sudo logs arguments and environment variables.
 */
async function givenInvitation(given: ParsedArguments, data: string): Promise<string> {
  if (process.env['NBOS_INVITATION']) return process.env['NBOS_INVITATION'];
  // A repeated run needs no invitation, and must not wait for the end of a script's input.
  const isRepeated = given['join'] !== '' && storedAgentArguments({ data }) !== undefined;
  if (isRepeated || process.stdin.isTTY) return '';
  return (await promptForSecret('Invitation')).trim().replace(/^NBOS_INVITATION=/, '');
}

/** @throws NbosError file-not-found */
function refuseUnmounted(paths: readonly string[]): void {
  const missing = paths.filter((path) => !existsSync(path));
  if (missing.length === 0) return;
  throw new NbosError(
    'file-not-found',
    `this machine does not see the first server's ${missing.join(' and ')}`,
    "Mount that server's workspace and store at the same paths, and run this command again. docs/tutorials/second-gpu-server.md shows how.",
  );
}
