import { existsSync, readFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { resolve } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { OWN_NETWORK } from '../../../live/grants/network.ts';
import { type Arguments, switchOf, textOf } from '../../arguments.ts';
import { describedTls, describedUrl } from '../options/system-options.ts';

/** The files of an installed server: their places and their contents. */

/** The name of the service, and of the gateway's Unix account. */
export const NAME = 'nbos';
export const SITE_FILE = '/etc/nbos/site.json';
export const CHECKSUMS = '/etc/nbos/installed.sha256';
export const UNIT_FILE = '/etc/systemd/system/nbos.service';
export const SELF_SIGNED = { tlsCert: '/etc/nbos/cert.pem', tlsKey: '/etc/nbos/key.pem' };
export const DATA = '/var/lib/nbos';
/** The virtual environment that is made for kernels if no Python has ipykernel. */
export const ENVIRONMENT = '/opt/nbos/python';
/** The line of the unit that lets the agent give each user a cgroup. */
export const DELEGATED = 'Environment=NBOS_CGROUPS=delegated';
export const HOSTS_ADDRESS = '0.0.0.0:7400';
export const HOST_DATA = '/var/lib/nbos-agent';
const PORT = 8443;
const HTTPS_PORT = 443;

/** The members of a site file that `nbos install` sets. */
export interface SiteContent {
  workspace?: string;
  accounts?: object;
  python?: string;
  docker?: boolean | object;
  gateway?: Record<string, unknown>;
}

export function newSite(): SiteContent {
  const url = `https://${hostname().toLowerCase()}:${PORT}`;
  const gateway = { url, host: '0.0.0.0', port: PORT, ...SELF_SIGNED, data: DATA };
  return {
    workspace: '/home',
    accounts: { localLogin: true },
    gateway: { ...gateway, listenAfterInvite: HOSTS_ADDRESS, gpuDevice: ['nvidia'] },
  };
}

/**
 * The site with the given flags applied. All else stays, so that a repeated run needs no flags.
 * @throws NbosError usage, file-not-found
 */
export function withFlags(before: SiteContent, given: Arguments): SiteContent {
  const path = (name: string): string | undefined => {
    const text = textOf(given, name);
    return text && resolve(text);
  };
  const [workspace, data, tlsCert, tlsKey] = ['workspace', 'data', 'tls-cert', 'tls-key'].map(path);
  describedTls({ 'tls-cert': tlsCert, 'tls-key': tlsKey });
  const gateway = {
    ...before.gateway,
    ...addressOf(given),
    ...(data && { data }),
    ...(tlsCert && { tlsCert, tlsKey }),
  };
  const site = { ...before, ...(workspace && { workspace }), gateway };
  const [python, image, network] = ['python', 'image', 'network'].map((name) =>
    textOf(given, name),
  );
  if (!(switchOf(given, 'docker') ?? before.docker)) {
    if (image || network) throw new NbosError('usage', '--image and --network need --docker');
    // A gateway remembers a setting that is merely left out.
    if (before.docker) site.docker = false;
    if (python) site.python = python.includes('/') ? resolve(python) : python;
    return site;
  }
  if (python)
    throw new NbosError('usage', '--python has no effect with Docker: the image has its own');
  delete site.python;
  const docker = {
    ...Object(before.docker || { network: OWN_NETWORK }),
    ...(image && { image }),
    ...(network && { network }),
  };
  return { ...site, docker: Object.keys(docker).length === 0 || docker };
}

function addressOf(given: Arguments): { url?: string; port?: number } {
  const url = describedUrl({ url: textOf(given, 'url') });
  if (url === undefined) return {};
  const { protocol, port, hostname: name } = new URL(url);
  if (protocol === 'https:') return { url, port: Number(port || HTTPS_PORT) };
  throw new NbosError('usage', '--url: expected https', `Write https://${name}:${PORT}.`);
}

/**
 * The systemd unit. `program` is the command line of `nbos`, and `folders` must be mounted. With
 * `hostData`, it runs the host that has joined another server with that data directory.
 */
export function unitText(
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
# Root starts each kernel as its user. The gateway switches to the account ${NAME}.
User=root
${hostData === undefined ? '' : mounts}# --quiet keeps the administrator's token out of the journal.
ExecStart=${quoted(program)} ${command}
Restart=always
RestartSec=5
RuntimeDirectory=${NAME}
Environment=XDG_RUNTIME_DIR=/run/${NAME}
# The agent makes a cgroup for each user and kernel, and saves and ends the kernels itself.
Delegate=yes
${DELEGATED}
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
export function installedHostData(): string | undefined {
  const unit = existsSync(UNIT_FILE) ? readFileSync(UNIT_FILE, 'utf8') : '';
  const quoted = /^ExecStart=.* agent --quiet --data ("[^"]*")/m.exec(unit)?.[1];
  return quoted && JSON.parse(quoted.replaceAll('%%', '%'));
}
