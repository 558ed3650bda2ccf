import { pluralize } from '../../core/number-text.ts';
import { findJupyterLab, ONE_TIME_LINK_MINUTES } from '../gateway/index.ts';
import type { ClusterHostEntry, StoredClusterSettings } from '../site/cluster-file.ts';
import { jupyterLabSearchPaths } from '../site/jupyterlab-paths.ts';

/** The facts about a started gateway that its startup message tells the user. */
export interface StartupInfo {
  url: string;
  token: string;
  cluster: StoredClusterSettings;
  replicas: number;
  data: string;
  /** gateway address at which hosts on other machines join; undefined if they cannot join */
  joins?: string | undefined;
}

/** The startup message: a few facts, and one link. */
export function startupMessage(system: StartupInfo): string {
  const { token, cluster, replicas, data, joins } = system;
  const { hosts, policy } = cluster;
  const joining =
    cluster.site === undefined
      ? `hosts join by nbos agent --join ${joins} --keys ID.keys`
      : 'hosts join by the command that nbos invite prints';
  const copies =
    replicas > 1 ? `, ${joins === undefined ? '' : 'up to '}${replicas} replicas a kernel` : '';
  const lab = findJupyterLab(jupyterLabSearchPaths(cluster).lab)
    ? 'Open JupyterLab:'
    : 'JupyterLab is not installed yet. This page says how:';
  return [
    `${joins === undefined ? hostsText(hosts) : joining}; policy ${policy}${copies}; data in ${data}`,
    ...(joins === undefined && hosts.some(isSimulated) ? [SIMULATED] : []),
    ...trusted(cluster),
    '',
    lab,
    `  ${publicUrlOf(cluster, system.url)}/lab?token=${token}`,
    '',
    'nbos connect shows how to use VS Code and other clients. Ctrl-C stops NotebookOS.',
  ].join('\n');
}

/** The startup message of `nbos gateway --one-time-link`, which holds no lasting secret. */
export function oneTimeLinkMessage(
  cluster: StoredClusterSettings,
  url: string,
  secret: string,
): string {
  return [
    ...trusted(cluster),
    `This link signs in one browser, within ${ONE_TIME_LINK_MINUTES} minutes:`,
    `  ${publicUrlOf(cluster, url)}/lab?token=${secret}`,
    'After that, run nbos connect where the gateway runs.',
  ].join('\n');
}

export function publicUrlOf(cluster: StoredClusterSettings | undefined, local: string): string {
  return cluster?.access?.url?.replace(/\/+$/, '') ?? local;
}

const SIMULATED =
  'Simulated GPUs reserve no real one. If nvidia-smi shows GPUs here, lend them: nbos up --data NEW_DIRECTORY';

function isSimulated({ gpus, devices }: ClusterHostEntry): boolean {
  return gpus > 0 && !devices?.every((name) => name.startsWith('GPU-'));
}

/** Such as "1 host with 8 GPUs" or "4 hosts with 2 simulated GPUs each". */
function hostsText(hosts: readonly ClusterHostEntry[]): string {
  const kinds = hosts.map((host) =>
    pluralize(host.gpus, isSimulated(host) ? 'simulated GPU' : 'GPU'),
  );
  const groups = [...new Set(kinds)].map((kind) => {
    const { length } = kinds.filter((each) => each === kind);
    return `${pluralize(length, 'host')} with ${kind}${length > 1 ? ' each' : ''}`;
  });
  return groups.join(', ');
}

/** Warnings about what users of this system can do to each other and to the machine. */
function trusted(cluster: StoredClusterSettings): string[] {
  const { docker, joins, workspace, sharedWorkspace, trustUsers } = cluster;
  const isAlone =
    docker === undefined &&
    (!joins || cluster.invitePort !== undefined) &&
    !cluster.grants?.accounts;
  const facts: [boolean, string][] = [
    [sharedWorkspace, `All users read and change all of ${workspace} (--shared-workspace)`],
    [
      trustUsers && isAlone,
      'All users can read all keys and all memory of kernels (--trust-users)',
    ],
    [
      isAlone && process.getuid?.() === 0,
      'Kernels are processes of root: whoever has a token may do anything on this machine',
    ],
  ];
  return facts.flatMap(([isSo, text]) => (isSo ? [text] : []));
}
