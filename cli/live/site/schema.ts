import { resolve } from 'node:path';
import { z } from 'zod';
import { GRANT_SECTIONS } from '../../../live/grants/settings.ts';

const WORD = z.string().min(1);
const WORDS = z.array(WORD);
const COUNT = z.int().min(0);
const SWITCH = z.boolean();
const WEB_URL = z.url({ protocol: /^https?$/ });

/** A section that refuses members it does not know. Each member may be left out. */
function section<Members extends z.ZodRawShape>(members: Members) {
  return z.strictObject(members).partial();
}

/**
 * The settings of a site file that stand for flags: `tlsCert` for `--tls-cert`, and so on. Relative
 * paths start at `folder`, which holds the file.
 */
export function flagSections(folder: string) {
  const path = WORD.transform((text) => resolve(folder, text));
  const pathOrNone = WORD.transform((text) => (text === 'none' ? text : resolve(folder, text)));
  const nameOrPath = WORD.transform((text) =>
    /\/|\.[cm]?[jt]s$/.test(text) ? resolve(folder, text) : text,
  );
  const store = WORD.transform((url) =>
    url.replace(/^file:([^/].*)/, (_, rest: string) => `file:${resolve(folder, rest)}`),
  );
  const docker = section({
    engine: WORD.describe('`unix:///PATH` or `tcp://HOST:PORT`'),
    image: WORD.describe('image of kernels'),
    network: WORD.describe('Docker network of kernels; by default they have none'),
    containerUser: WORD.describe('`UID:GID` of kernels'),
    cpus: z.number().min(0).describe('CPUs of a kernel'),
    memoryMb: COUNT.describe('memory of a kernel'),
    pids: COUNT.describe('processes and threads of a kernel'),
    shmMb: COUNT.describe('shared memory of a kernel'),
    workspaceMount: WORD.describe('`nfs:HOST:/PATH` or `volume:NAME`, mounted as the workspace'),
  });
  const gateway = section({
    url: WEB_URL.describe('where users and new hosts find the gateway; it may have a path'),
    host: WORD.describe('address on which users are served; `::` for all'),
    port: COUNT.max(65_535).describe('port on which users are served'),
    listen: WORD.describe('`ADDRESS:PORT` on which hosts join'),
    tlsCert: pathOrNone.describe('PEM file of the certificate'),
    tlsKey: pathOrNone.describe('PEM file of its key'),
    behindProxy: SWITCH.describe('a proxy in front does TLS'),
    openid: pathOrNone.describe('file that names an OpenID provider'),
    jupyterhub: WEB_URL.describe('JupyterHub whose tokens are accepted'),
    jupyterhubAdmins: SWITCH.describe("the hub's administrators are administrators here too"),
    data: path.describe("the gateway's data directory"),
    keys: path.describe('`gateway.keys`, where keys were made elsewhere'),
    policy: nameOrPath.describe('name or file of the scheduling policy'),
    gpusPerHost: COUNT.describe('GPUs of the largest host'),
    hosts: COUNT.min(1).describe('most hosts'),
    minHosts: COUNT.min(1).describe('fewest hosts in use, with autoscaling'),
    provisionCommand: pathOrNone.describe('program that starts and ends hosts'),
    voters: WORDS.describe('3 or 5 hosts that decide which of two gateways serves'),
    otherGateway: WEB_URL.describe('URL of the second gateway'),
    kernelSpec: WORD.describe('kernelspec for clients that name none'),
    sharedWorkspace: SWITCH.describe('every user has all of the workspace'),
    trustUsers: SWITCH.describe('allow several users though kernels are plain processes'),
    enableFaults: SWITCH.describe('allow `nbos fault`'),
    traces: z.array(path).describe('directories whose traces administrators may play'),
  });
  const agents = section({
    join: WORDS.min(1).describe(
      "`HOST:PORT` of each gateway; by default `gateway.listen`, at the URL's host if that is `[::]` or `0.0.0.0`",
    ),
    listen: WORD.describe('`ADDRESS[:PORT]` on which a host hears other hosts'),
    data: path.describe("a host's data directory; not for hosts that join by invitation"),
    keys: path.describe("a host's key file; not for hosts that join by invitation"),
    gpusPerHost: COUNT.describe("simulated GPUs, in place of the host's own"),
    gpuDevice: WORDS.describe('the cards to use; by default all'),
    trustNetwork: SWITCH.describe('let hosts join whose kernels are plain processes'),
  });
  return {
    workspace: path.describe('directory of notebooks, at the same path on all machines'),
    store: store.describe('URL of the state store'),
    python: nameOrPath.describe('Python of kernels that are plain processes'),
    kernelEnv: WORDS.describe("variables that kernels get from their agent's environment"),
    docker: z.union([SWITCH, docker]).describe('kernels run in containers: `true`, or settings'),
    gateway,
    agents,
  };
}

/** Everything in a site file that is not an option. */
export function siteSchema(folder: string) {
  return section({ $schema: WORD, ...flagSections(folder), ...GRANT_SECTIONS });
}

export type SiteSettings = z.infer<ReturnType<typeof siteSchema>>;
