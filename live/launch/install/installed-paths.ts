import { existsSync, readFileSync } from 'node:fs';
import { hostname } from 'node:os';

/** The files of an installed server: their places and their contents. */

/** The name of the service, and of the gateway's Unix account. */
export const SERVICE_NAME = 'nbos';
export const SITE_FILE = '/etc/nbos/site.json';
export const CHECKSUMS_FILE = '/etc/nbos/installed.sha256';
export const UNIT_FILE = '/etc/systemd/system/nbos.service';
export const SELF_SIGNED_TLS_PATHS = { tlsCert: '/etc/nbos/cert.pem', tlsKey: '/etc/nbos/key.pem' };
export const GATEWAY_DATA_FOLDER = '/var/lib/nbos';
/** The virtual environment that is made for kernels if no Python has ipykernel. */
export const KERNEL_VENV_FOLDER = '/opt/nbos/python';
/** The line of the unit that lets the agent give each user a cgroup. */
export const CGROUP_DELEGATION_LINE = 'Environment=NBOS_CGROUPS=delegated';
export const AGENT_LISTEN_ADDRESS = '0.0.0.0:7400';
export const AGENT_DATA_FOLDER = '/var/lib/nbos-agent';
export const INSTALLED_PORT = 8443;

/** The members of a site file that `nbos install` sets. */
export interface InstalledSiteFile {
  workspace?: string;
  accounts?: object;
  python?: string;
  docker?: boolean | object;
  gateway?: Record<string, unknown>;
}

export function newSiteFile(): InstalledSiteFile {
  const url = `https://${hostname().toLowerCase()}:${INSTALLED_PORT}`;
  const gateway = {
    url,
    host: '0.0.0.0',
    port: INSTALLED_PORT,
    ...SELF_SIGNED_TLS_PATHS,
    data: GATEWAY_DATA_FOLDER,
  };
  return {
    workspace: '/home',
    accounts: { localLogin: true },
    gateway: { ...gateway, listenAfterInvite: AGENT_LISTEN_ADDRESS, gpuDevice: ['nvidia'] },
  };
}

/**
 * The systemd unit. `program` is the command line of `nbos`, and `folders` must be mounted. With
 * `hostData`, it runs the host that has joined another server with that data directory.
 */
export function systemdUnitText(
  program: readonly string[],
  folders: readonly string[],
  hostData?: string,
): string {
  // systemd reads a quoted word with JSON's escapes, and expands % in it.
  const quoted = (words: readonly string[]): string =>
    words.map((word) => JSON.stringify(word).replaceAll('%', '%%')).join(' ');
  const command =
    hostData === undefined
      ? `up --quiet --restart-gateway --config ${SITE_FILE}`
      : `agent --quiet --data ${quoted([hostData])}`;
  const order = hostData === undefined ? '' : 'After=remote-fs.target\n';
  const required = folders.flatMap((folder) => [
    '--property',
    `RequiresMountsFor=${/\s/.test(folder) ? JSON.stringify(folder) : folder}`,
  ]);
  const mounts = `# After a power cut, the file server may boot later. systemd never
# retries a mount that a unit requires, but it restarts a service whose first command has failed.
ExecStartPre=systemd-run --quiet --wait --collect ${quoted(required)} true
ExecStartPre=-systemctl start remote-fs.target
TimeoutStartSec=600
`;
  return `# Written by "nbos install". Settings are in ${SITE_FILE}${hostData === undefined ? '' : ' on the first server'}.

[Unit]
Description=NotebookOS
Wants=network-online.target
After=network-online.target nss-user-lookup.target nvidia-persistenced.service docker.service
${order}RequiresMountsFor=${quoted(hostData === undefined ? folders : [hostData])}

[Service]
# Root starts each kernel as its user. The gateway switches to the account ${SERVICE_NAME}.
User=root
${hostData === undefined ? '' : mounts}# --quiet keeps the administrator's token out of the journal.
ExecStart=${quoted(program)} ${command}
Restart=always
RestartSec=5
RuntimeDirectory=${SERVICE_NAME}
Environment=XDG_RUNTIME_DIR=/run/${SERVICE_NAME}
# The agent makes a cgroup for each user and kernel, and saves and ends the kernels itself.
Delegate=yes
${CGROUP_DELEGATION_LINE}
KillMode=mixed
# The agent limits its own stop, to handOverMs and three more minutes.
TimeoutStopSec=infinity
# One user's kernel must not stop the service by running out of memory or threads.
OOMPolicy=continue
TasksMax=infinity
LimitNOFILE=65536

[Install]
WantedBy=multi-user.target
`;
}

/** The data directory in the installed unit, if this machine is a host of another server. */
export function installedHostDataFolder(): string | undefined {
  const unit = existsSync(UNIT_FILE) ? readFileSync(UNIT_FILE, 'utf8') : '';
  const quoted = /^ExecStart=.* agent --quiet --data ("[^"]*")/m.exec(unit)?.[1];
  return quoted && JSON.parse(quoted.replaceAll('%%', '%'));
}
