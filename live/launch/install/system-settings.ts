import { existsSync, lstatSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { shellQuote } from '../../../core/config/shell-quote.ts';
import { SHARED_FOLDER } from '../../gateway/index.ts';
import { commandSucceeds, type InstallActionRunner } from './install-action-runner.ts';
import { CGROUP_DELEGATION_LINE, UNIT_FILE } from './installed-paths.ts';

/** The changes that `nbos install` makes to the machine outside NotebookOS's own directories. */

const HEADING = '# Written by "nbos install".';
const UNIT_DROP_INS = `${UNIT_FILE}.d`;
const SUDO_COMMAND = '/usr/sbin/nbos';

/** A file that configures another program. */
interface DropIn {
  path: string;
  text: string;
  /** What goes wrong without the file. */
  risk: string;
  /** A service that reads the file again at SIGHUP. */
  service?: string;
}

const DROP_INS: readonly DropIn[] = [
  {
    // Written even without needrestart, which may be installed later.
    path: '/etc/needrestart/conf.d/nbos.conf',
    text: '$nrconf{override_rc}{qr(^nbos(-agent)?\\.service$)} = 0;',
    risk: 'needrestart restarts the service after a library update, which interrupts all running cells',
  },
  {
    path: '/etc/systemd/logind.conf.d/nbos.conf',
    text: '[Login]\nRemoveIPC=no',
    risk: "an ssh logout deletes the shared memory of that user's running cells",
    service: 'systemd-logind',
  },
  {
    path: `${UNIT_DROP_INS}/persistence-mode.conf`,
    // A missing or hanging driver must not keep the service from starting.
    text: '[Service]\nExecStartPre=-/usr/bin/timeout 60 nvidia-smi -pm 1',
    risk: "the GPUs' persistence mode may be off, so that the driver answers slowly and parking fails",
  },
  {
    path: '/etc/profile.d/nbos.sh',
    text: '[ -z "$TMUX" ] || [ -z "$NOTEBOOKOS_PATH" ] || PATH=$NOTEBOOKOS_PATH:$PATH',
    risk: "tmux in JupyterLab's terminals does not find the Python of notebooks",
  },
];

/** Makes the changes that are missing. `program` is the command line of `nbos`. */
export async function applySystemSettings(
  machine: InstallActionRunner,
  program: readonly string[],
): Promise<void> {
  for (const { path, text, risk, service } of DROP_INS) {
    const isNew = await machine.write(path, `${HEADING} Without it, ${risk}.\n${text}\n`);
    if (isNew) reload(machine, service);
  }
  if (!isHiddenFromSudo()) return;
  const script = `#!/bin/sh\n${HEADING}\nexec ${program.map(shellQuote).join(' ')} "$@"\n`;
  if (await machine.write(SUDO_COMMAND, script)) machine.run(['chmod', '755', SUDO_COMMAND]);
}

export function revertSystemSettings(machine: InstallActionRunner): void {
  for (const { path, service } of DROP_INS.filter((each) => existsSync(each.path))) {
    machine.remove(path);
    reload(machine, service);
  }
  if (existsSync(UNIT_DROP_INS))
    machine.run(['rmdir', '--ignore-fail-on-non-empty', UNIT_DROP_INS]);
  if (!machine.isChanged(SUDO_COMMAND)) machine.remove(SUDO_COMMAND);
}

/** Describes each adjustment that an installed server lacks, and the resulting risk. */
export function missingSystemSettings(): string[] {
  const missing = DROP_INS.filter(({ path }) => !existsSync(path));
  const lacks = missing.map(({ path, risk }) => `without ${path}, ${risk}`);
  if (!readFileSync(UNIT_FILE, 'utf8').includes(CGROUP_DELEGATION_LINE))
    lacks.push(
      `without ${CGROUP_DELEGATION_LINE} in ${UNIT_FILE}, one user can take all CPUs and memory`,
    );
  return lacks;
}

/** Makes `shared/`, where everybody may add files and only a file's owner may delete it. */
export function createSharedFolder(machine: InstallActionRunner, workspace: string): void {
  const path = join(workspace, SHARED_FOLDER);
  if (!lstatSync(path, { throwIfNoEntry: false })) machine.run(['mkdir', '--mode=1777', path]);
}

function reload(machine: InstallActionRunner, service: string | undefined): void {
  if (service !== undefined && commandSucceeds(['systemctl', 'is-active', service]))
    machine.run(['systemctl', 'kill', '--signal=HUP', service]);
}

/** On Rocky and its relatives, sudo does not search /usr/local/bin, where npm puts the command. */
function isHiddenFromSudo(): boolean {
  if (existsSync(SUDO_COMMAND)) return true;
  if (process.getuid?.() !== 0 || !existsSync('/etc/sudoers')) return false;
  const setting = /^Defaults\s+secure_path\s*=\s*"?([^"\s]+)/m;
  const folders = setting.exec(readFileSync('/etc/sudoers', 'utf8'))?.[1]?.split(':');
  return folders?.every((folder) => !existsSync(join(folder, 'nbos'))) ?? false;
}
