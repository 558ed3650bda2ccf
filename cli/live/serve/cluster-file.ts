import { existsSync, readFileSync, rmSync, statSync } from 'node:fs';
import { homedir } from 'node:os';
import { join, resolve } from 'node:path';
import { z } from 'zod';
import type { PartialConfig } from '../../../core/config/options.ts';
import { NbosError } from '../../../core/errors.ts';
import type { DockerSettings } from '../../../live/agent/container/docker-settings.ts';
import { runningData } from '../../../live/client/running.ts';
import { refuseNewer } from '../../../live/format-version.ts';
import type { GrantSettings } from '../../../live/grants/settings.ts';
import { HeldFile } from '../../../live/held-file.ts';
import type { GivenLimits } from '../../../live/options.ts';
import { readJson } from '../../../traces/files/config.ts';
import { makeFolder, writeWholeFile } from '../../../traces/files/output.ts';
import { DOCKER_SHAPE } from '../options/docker-options.ts';
import { ELASTIC_SHAPE, type Elastic } from '../options/elastic-options.ts';
import { GRANTS_SHAPE } from '../options/grant-options.ts';
import { SECOND_SHAPE, type SecondGateway } from '../options/second-gateway.ts';

const CLUSTER_FORMAT = 1;

/** A system that is open to hosts of other machines. */
export interface Joins {
  /** address on which agents are heard */
  host: string;
  /** most hosts at once */
  most: number;
  /** the most that one of them has */
  gpusPerHost: number;
}

export interface HostOfCluster {
  id: string;
  gpus: number;
  /** what its GPUs are: character devices, uuids of NVIDIA's; left out: nothing but numbers */
  devices?: string[];
}

/** How users reach the gateway and prove who they are, by flag. Files are named, never copied. */
export type Access = z.infer<typeof ACCESS>;

/** The site file of the last start. */
export interface SiteInUse {
  path: string;
  /** the flags that its settings stood for */
  said: string[];
  /** those of them that the command line overruled */
  overruled: string[];
  /** words of --set, which overruled its options */
  set: string[];
}

/** What the processes of one system must agree on: DATA/cluster.json. Times and secrets are not. */
export interface ClusterFile {
  v: 1;
  http: { host: string; port: number };
  /** left out by earlier versions */
  access?: Access;
  site?: SiteInUse;
  /** TCP port on which the gateway hears agents */
  linkPort: number;
  /** of a system that hosts of other machines join; left out: only those of `hosts`, on this one */
  joins?: Joins;
  hosts: HostOfCluster[];
  /** name, or absolute path of a file */
  policy: string;
  /** options over the policy's defaults and those of a live system */
  config: PartialConfig;
  /** limits of gateway and hosts that are not the usual ones */
  limits: GivenLimits;
  /** path of the interpreter; '' to look for one */
  python: string;
  /** names of further variables that kernels get from their agent's environment */
  kernelEnv: string[];
  /** kernelspec for clients that name none; '' for the gateway's choice */
  kernelSpec: string;
  workspace: string;
  /** URL of the store of state; '' for a folder of the data directory, 'none' for none */
  store: string;
  /** by host that joined: the store that its agent reported last, without credentials */
  hostStores?: Record<string, string>;
  enableFaults: boolean;
  /** a new executor before each cell, as in tests of what moves */
  moveEveryCell: boolean;
  /** all users have all of the workspace */
  sharedWorkspace: boolean;
  /** folders whose traces admins may play */
  traces: string[];
  /** there may be several users though kernels are processes of one */
  trustUsers: boolean;
  /** how kernels run in containers; left out: they are processes */
  docker?: DockerSettings;
  /** accounts, environments and data sets; left out: none */
  grants?: GrantSettings;
  /** hosts come and go with the load; left out: all are in use */
  elastic?: Elastic;
  /** this gateway is one of two; left out: the only one */
  second?: SecondGateway;
}

const HOST = z.strictObject({
  id: z.string().regex(/^[A-Za-z0-9_-]{1,32}$/),
  gpus: z.int().min(0),
  devices: z.array(z.string().min(1)).optional(),
});
const ACCESS = z
  .object({
    url: z.string(),
    'tls-cert': z.string(),
    'tls-key': z.string(),
    'behind-proxy': z.boolean(),
    openid: z.string(),
    jupyterhub: z.string(),
    'jupyterhub-admins': z.boolean(),
  })
  .partial();
const WORDS = z.array(z.string());
const CLUSTER = z.object({
  v: z.int(),
  http: z.object({ host: z.string(), port: z.int().min(0).max(65_535) }),
  access: ACCESS.optional(),
  site: z.object({ path: z.string(), said: WORDS, overruled: WORDS, set: WORDS }).optional(),
  linkPort: z.int().min(1).max(65_535),
  joins: z
    .object({ host: z.string().min(1), most: z.int().min(1), gpusPerHost: z.int().min(0) })
    .optional(),
  hosts: z.array(HOST),
  policy: z.string().min(1),
  config: z.record(z.string(), z.unknown()),
  limits: z.record(z.string(), z.number()).default({}),
  python: z.string(),
  kernelEnv: z.array(z.string()).default([]),
  kernelSpec: z.string(),
  workspace: z.string(),
  store: z.string().default(''),
  hostStores: z.record(z.string(), z.string()).optional(),
  enableFaults: z.boolean(),
  moveEveryCell: z.boolean().default(false),
  // The versions that left this out gave every user the whole workspace, so their files lie there.
  sharedWorkspace: z.boolean().default(true),
  traces: z.array(z.string()).default([]),
  trustUsers: z.boolean().default(false),
  docker: DOCKER_SHAPE.optional(),
  grants: GRANTS_SHAPE.optional(),
  elastic: ELASTIC_SHAPE.optional(),
  second: SECOND_SHAPE.optional(),
});

/** --data, else ${XDG_DATA_HOME:-~/.local/share}/nbos; absolute. */
export function dataFolder(given: string | undefined, env = process.env): string {
  if (given !== undefined) return resolve(given);
  return join(env['XDG_DATA_HOME'] || join(homedir(), '.local', 'share'), 'nbos');
}

/** --data, else that of the running system, else the usual one: for commands beside a gateway. */
export function servedFolder(given: string | undefined): string {
  return dataFolder(given ?? runningData());
}

function fileOf(data: string): string {
  return join(data, 'cluster.json');
}

/** undefined for a data directory that is new. @throws NbosError file-corrupt, format-version */
export function readCluster(data: string): ClusterFile | undefined {
  const path = fileOf(data);
  // A gateway that did not start may leave an empty one.
  if ((statSync(path, { throwIfNoEntry: false })?.size ?? 0) === 0) return undefined;
  const value = readJson(path);
  refuseNewer(path, value, CLUSTER_FORMAT);
  const parsed = CLUSTER.safeParse(value);
  if (parsed.success) return parsed.data as ClusterFile;
  const { path: member, message } = parsed.error.issues[0]!;
  throw new NbosError(
    'file-corrupt',
    `${path}: ${member.join('.')}: ${message}`,
    'Delete this one file and start again with the options wanted; kernels stay.',
  );
}

/** @throws NbosError file-unwritable */
export function writeCluster(data: string, cluster: ClusterFile): void {
  makeFolder(data, 0o700);
  writeWholeFile(fileOf(data), textOf(cluster));
}

/** As `writeCluster`, later, for a process that becomes another user until then. */
export function holdCluster(data: string): (cluster: ClusterFile) => void {
  const file = new HeldFile(fileOf(data));
  return (cluster) => file.write(textOf(cluster));
}

function textOf(cluster: ClusterFile): string {
  return `${JSON.stringify(cluster, null, 2)}\n`;
}

/** Has the file say again what it says now, unless nothing has changed it since. */
export function clusterUndo(data: string): () => void {
  const path = fileOf(data);
  const textNow = (): string => (existsSync(path) ? readFileSync(path, 'utf8') : '');
  const before = textNow();
  return () => {
    if (textNow() === before) return;
    if (before === '') rmSync(path, { force: true });
    else writeWholeFile(path, before);
  };
}

/** The file of a system that a gateway has been started on. @throws NbosError system-not-found */
export function knownCluster(data: string): ClusterFile {
  const cluster = readCluster(data);
  if (cluster !== undefined) return cluster;
  throw new NbosError(
    'system-not-found',
    `${data} holds no system yet`,
    'Start its gateway first: nbos gateway --data DIR, or nbos up.',
  );
}
