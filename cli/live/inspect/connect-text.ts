import { autoText } from '../../../core/policies/auto.ts';
import { counted } from '../../../core/text.ts';
import { findJupyterLab, pathSecret } from '../../../live/gateway/index.ts';
import type { ClusterFile, HostOfCluster } from '../options/cluster-file.ts';
import { labPlaces } from '../options/lab-places.ts';

/** The facts about a started gateway that its startup message tells the user. */
export interface Connectable {
  url: string;
  token: string;
  cluster: ClusterFile;
  replicas: number;
  data: string;
  /** gateway address at which hosts on other machines join; '' or omitted if they cannot join */
  joins?: string;
}

/**
 * Environment variables for a Jupyter Server that uses our gateway. The first makes the server send
 * us each notebook's path. The second makes the server retry an unreachable gateway for eight hours
 * instead of half a minute.
 */
const GATEWAY_SETTINGS =
  'JUPYTER_GATEWAY_ALLOWED_ENVS=JPY_SESSION_NAME JUPYTER_GATEWAY_RETRY_MAX=1000';

/** The startup message, with the exact commands that connect clients. */
export function connectText(system: Connectable): string {
  const { token, cluster, replicas, data, joins = '' } = system;
  const url = cluster.access?.url?.replace(/\/+$/, '') ?? system.url;
  const { hosts, policy } = cluster;
  const secret = `${url}/t/${pathSecret(token)}`;
  const joining =
    cluster.site === undefined
      ? `hosts join by nbos agent --join ${joins} --keys ID.keys`
      : 'hosts join by the command that nbos invite prints';
  return [
    `${joins === '' ? hostsText(hosts) : joining}; policy ${policy}, ` +
      `${joins !== '' && replicas > 1 ? 'up to ' : ''}${counted(replicas, 'replica')} a kernel; data in ${data}`,
    ...(joins === '' && hosts.some(isSimulated) ? [SIMULATED] : []),
    ...(cluster.isPolicyAuto && !cluster.elastic?.command ? [`--policy ${autoText(policy)}.`] : []),
    ...trusted(cluster),
    '',
    findJupyterLab(labPlaces(cluster).lab)
      ? 'JupyterLab:'
      : 'JupyterLab, once it is installed (the page says how):',
    `  ${url}/lab?token=${token}`,
    '',
    'Your own JupyterLab or Notebook on this machine, with all widgets. Once:',
    '  npx nbos kernelspec install',
    '  npx nbos extension install      (optional: GPUs in the toolbar)',
    'Then start a plain "jupyter lab", and choose the kernel "NotebookOS" for a notebook. papermill,',
    'nbclient and jupyter console know this kernel as "nbos".',
    'Or send all kernels of a Jupyter server here (binary widgets such as %matplotlib widget then fail):',
    `  ${GATEWAY_SETTINGS} JUPYTER_GATEWAY_AUTH_TOKEN=${token} jupyter lab --gateway-url=${url}`,
    'The same for clients that can send no token (nbclient through a gateway, older servers):',
    `  ${GATEWAY_SETTINGS} jupyter lab --gateway-url=${secret}`,
    'Dashboard, and server URL for VS Code ("Existing Jupyter Server") and JupyterLab Desktop:',
    `  ${url}/?token=${token}`,
    '',
    'npx nbos status shows what runs. Ctrl-C ends it.',
  ].join('\n');
}

const SIMULATED =
  'Simulated GPUs reserve no real one. If nvidia-smi shows GPUs here, lend them: nbos up --data NEW_DIRECTORY';

function isSimulated({ gpus, devices }: HostOfCluster): boolean {
  return gpus > 0 && !devices?.every((name) => name.startsWith('GPU-'));
}

/** Such as "1 host with 8 GPUs" or "4 hosts with 2 simulated GPUs each". */
function hostsText(hosts: readonly HostOfCluster[]): string {
  const kinds = hosts.map((host) =>
    counted(host.gpus, isSimulated(host) ? 'simulated GPU' : 'GPU'),
  );
  const groups = [...new Set(kinds)].map((kind) => {
    const { length } = kinds.filter((each) => each === kind);
    return `${counted(length, 'host')} with ${kind}${length > 1 ? ' each' : ''}`;
  });
  return groups.join(', ');
}

/** Warnings about what users of this system can do to each other and to the machine. */
function trusted(cluster: ClusterFile): string[] {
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
