import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { findingText } from '../../../live/doctor/findings-text.ts';
import { type Arguments, printNote, printResult, textOf } from '../../arguments.ts';
import { runChecks } from '../doctor-actions.ts';
import { readCluster } from '../options/cluster-file.ts';
import { hostSettings } from '../settings/site-file.ts';
import { joinedArguments } from '../site/joined.ts';
import { adjustMachine } from './adjustments.ts';
import { DATA, installedHostData, NAME, type SiteContent, UNIT_FILE, unitText } from './layout.ts';
import type { Machine } from './machine.ts';

/** `nbos install --hosts` opens an installed server to further machines, and `--join` adds one. */

const LISTEN = '0.0.0.0:7400';
const HOST_DATA = '/var/lib/nbos-agent';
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

/** @throws NbosError usage */
export function withHosts(site: SiteContent, hosts: number | undefined): SiteContent {
  if (hosts === undefined) return site;
  const data = String(site.gateway?.['data'] ?? DATA);
  const own = readCluster(data)?.hosts[0];
  if (own === undefined)
    throw new NbosError(
      'usage',
      '--hosts needs a server that has run',
      'First install without it.',
    );
  return {
    store: `file:${join(data, 'store')}`,
    // Without containers, it is the Unix accounts that keep users apart on each host.
    ...(!site.docker && site.accounts && { agents: { trustNetwork: true } }),
    ...site,
    gateway: { listen: LISTEN, gpusPerHost: own.gpus, ...site.gateway, hosts },
  };
}

/** Sets this machine up as a host of another server. A repeated run needs no flags. */
export async function installHost(
  machine: Machine,
  given: Arguments,
  program: readonly string[],
): Promise<void> {
  const misplaced = SITE_FLAGS.find((name) => given[name] !== undefined);
  if (misplaced !== undefined)
    throw new NbosError('usage', `--${misplaced}: a host takes that from the first server`);
  if (existsSync(UNIT_FILE) && installedHostData() === undefined)
    throw new NbosError(
      'change-refused',
      '--join: this machine is a server of its own',
      'Run this on the new machine, or first run sudo nbos uninstall here.',
    );
  const data = resolve(textOf(given, 'data') ?? installedHostData() ?? HOST_DATA);
  if (machine.isDryRun) printNote(given, 'would fetch the site file, and run: nbos doctor');
  const shared = machine.isDryRun ? [] : await enrol(given, data);
  await machine.write(UNIT_FILE, unitText(program, [...shared, data], data));
  await adjustMachine(machine, program);
  machine.run(['systemctl', 'daemon-reload']);
  machine.run(['systemctl', 'enable', '--now', NAME]);
  const text = 'The service is started. On the first server, sudo nbos hosts shows when it is up.';
  printResult(given, machine.isDryRun ? 'Nothing was changed.' : text, { data });
}

/** Fetches keys and settings, and checks this machine. Returns the directories that hosts share. */
async function enrol(given: Arguments, data: string): Promise<string[]> {
  const joined = await joinedArguments({ data, host: textOf(given, 'join') });
  if (joined === undefined)
    throw new NbosError(
      'usage',
      '--join needs an invitation',
      'Run sudo nbos invite on the first server, and here: sudo NBOS_INVITATION=… nbos install --join ID',
    );
  const { workspace = '/', store = '' } = hostSettings(joined);
  const shared = [workspace, ...(store.startsWith('file:') ? [store.slice('file:'.length)] : [])];
  const missing = shared.find((path) => !existsSync(path));
  if (missing !== undefined)
    throw new NbosError(
      'file-not-found',
      `${missing} is missing`,
      'Mount it from the first server.',
    );
  printNote(given, 'running: nbos doctor');
  const findings = await runChecks({ data }, (each) =>
    printNote(given, findingText(each).trimEnd()),
  );
  if (findings.every(({ level }) => level !== 'problem')) return shared;
  throw new NbosError(
    'change-refused',
    'the service was not set up',
    "Follow the doctor's advice, and run this command again.",
  );
}
