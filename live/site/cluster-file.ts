import { existsSync, readFileSync, rmSync, statSync } from 'node:fs';
import { homedir } from 'node:os';
import { join, resolve } from 'node:path';
import { z } from 'zod';
import type { PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { readJsonFile } from '../../util/config/config.ts';
import { assertSupportedVersion } from '../../util/files/format-version.ts';
import { makeFolder, writeFileAtomicallySync } from '../../util/files/output.ts';
import { PreopenedFile } from '../../util/files/preopened-file.ts';
import { runningDataFolder } from '../client/running-systems.ts';
import { TAKE_GPUS_MODES } from '../gateway/index.ts';
import { GRANTS_SCHEMA } from './account-and-dataset-options.ts';
import { AUTOSCALING_SCHEMA } from './autoscaling-options.ts';
import { upgradeClusterFileV1, VERSION_1_FIELDS } from './cluster-file-v1-upgrade.ts';
import { DOCKER_SCHEMA } from './docker-options.ts';
import { FAILOVER_SCHEMA } from './failover-options.ts';

export const CLUSTER_FILE_VERSION = 2;

const WORDS = z.array(z.string());
const HOST = z.strictObject({
  id: z.string().regex(/^[A-Za-z0-9_-]{1,32}$/),
  gpus: z.int().min(0),
  /** the host's GPUs, as device file paths or NVIDIA UUIDs; omitted for simulated GPUs */
  devices: z.array(z.string().min(1)).exactOptional(),
});
export type ClusterHostEntry = z.infer<typeof HOST>;

/** How users reach the gateway and authenticate. Files are stored by path, never copied. */
const ACCESS = z
  .object({
    url: z.string(),
    'tls-cert': z.string(),
    'tls-key': z.string(),
    'behind-proxy': z.boolean(),
    'app-url': z.string(),
    'app-port': z.int(),
    openid: z.string(),
    jupyterhub: z.string(),
    'jupyterhub-admins': z.boolean(),
  })
  .partial();
export type ClusterAccessSettings = z.infer<typeof ACCESS>;

/** Path and summary of the site file (--config) with which the gateway last started. */
const SITE_IN_USE = z.object({
  path: z.string(),
  /** names of the gateway's settings that the site file contained */
  said: WORDS,
  /** names of the site file's settings that command-line flags overrode */
  overruled: WORDS,
  /** names of settings removed from the site file; absent in a cluster.json of older versions */
  deleted: WORDS.optional(),
  /** the key=value arguments of --set, which override the options in the site file */
  set: WORDS,
});
export type SiteFileInUse = z.infer<typeof SITE_IN_USE>;

/** What the processes of one system must agree on: DATA/cluster.json. It holds no secrets. */
const CLUSTER = z.object({
  v: z.int(),
  http: z.object({ host: z.string(), port: z.int().min(0).max(65_535) }),
  /** public URL, TLS and login settings; absent in files written by older versions */
  access: ACCESS.exactOptional(),
  site: SITE_IN_USE.exactOptional(),
  /** TCP port on which the gateway listens for agents */
  linkPort: z.int().min(1).max(65_535),
  /**
   * Settings for hosts that join from other machines: the gateway's listen address, the maximum
   * number of hosts, and the maximum GPUs per host. Absent if no such host may join.
   */
  joins: z
    .object({ host: z.string().min(1), most: z.int().min(1), gpusPerHost: z.int().min(0) })
    .exactOptional(),
  /**
   * The port of `listenAfterInvite`. If set, the first host is the gateway's own machine, and
   * `linkPort` is that host's port on the loopback.
   */
  invitePort: z.int().min(1).max(65_535).exactOptional(),
  hosts: z.array(HOST),
  /** name of a built-in scheduling policy, or absolute path of a policy file */
  policy: z.string().min(1),
  /** set if `auto` chooses `policy` at each start */
  isPolicyAuto: z.literal(true).exactOptional(),
  /** set if the operator has named the policy */
  isPolicyChosen: z.literal(true).exactOptional(),
  /** scheduler options that override the defaults of the policy and of live systems */
  config: z.record(z.string(), z.unknown()).transform((options) => options as PartialConfig),
  /** timeouts, sizes and quotas of the gateway and hosts that the operator has set */
  limits: z.record(z.string(), z.number()).default({}),
  /** path of the Python interpreter that runs kernels; '' to search for an interpreter */
  python: z.string(),
  kernelEnv: WORDS.default([]),
  /** name of the default kernelspec; '' lets the gateway choose */
  kernelSpec: z.string(),
  /** the environment with JupyterLab; '' or absent to search for one, 'none' to serve none */
  jupyterlab: z.string().exactOptional(),
  workspace: z.string(),
  /** URL of the kernel state store; '' for DATA/store, 'none' to run without a store */
  store: z.string().default(''),
  /** by host id: URL of the kernel state store that the host last reported, without credentials */
  hostStores: z.record(z.string(), z.string()).exactOptional(),
  enableFaults: z.boolean(),
  moveEveryCell: z.boolean().default(false),
  takeGpus: z.enum(TAKE_GPUS_MODES),
  // Defaults to true for files of older versions: they gave every user the whole workspace, so
  // users' files are not in per-user folders.
  sharedWorkspace: z.boolean().default(true),
  traces: WORDS.default([]),
  trustUsers: z.boolean().default(false),
  /** the gateway that wrote the file, before 0.6.0, started and stopped all hosts as rented ones */
  areAllHostsRented: z.literal(true).exactOptional(),
  /** terminals that closed before this time (Unix ms) keep their stored output for `jobDays` */
  terminalsKeptBefore: z.number().exactOptional(),
  /** container settings; absent if kernels run as plain processes */
  docker: DOCKER_SCHEMA.exactOptional(),
  grants: GRANTS_SCHEMA.exactOptional(),
  /** autoscaling settings; absent if all hosts are always in use */
  elastic: AUTOSCALING_SCHEMA.exactOptional(),
  /** failover settings for a pair of gateways; absent if this is the only gateway */
  second: FAILOVER_SCHEMA.exactOptional(),
});
/** The content of cluster.json: the settings that a gateway keeps between starts. */
export type StoredClusterSettings = z.infer<typeof CLUSTER>;

/** The absolute data directory: `given` (--data), else ${XDG_DATA_HOME:-~/.local/share}/nbos. */
export function dataFolder(given: string | undefined, env = process.env): string {
  if (given !== undefined) return resolve(given);
  return join(env['XDG_DATA_HOME'] || join(homedir(), '.local', 'share'), 'nbos');
}

/**
 * The data directory for commands that run on the gateway's machine: `given` (--data), else the
 * running system's directory, else the default.
 */
export function gatewayDataFolder(given: string | undefined): string {
  return dataFolder(given ?? runningDataFolder());
}

function fileOf(data: string): string {
  return join(data, 'cluster.json');
}

export function hasClusterFile(data: string): boolean {
  return existsSync(fileOf(data));
}

/**
 * Reads cluster.json; undefined for a new data directory.
 * @throws NbosError file-corrupt, format-version
 */
export function readClusterFile(data: string): StoredClusterSettings | undefined {
  const path = fileOf(data);
  // A failed gateway start may leave an empty file.
  if ((statSync(path, { throwIfNoEntry: false })?.size ?? 0) === 0) return undefined;
  const value = readJsonFile(path);
  assertSupportedVersion(path, value, CLUSTER_FILE_VERSION);
  const isVersion1 = (value as { v?: unknown } | null)?.v === 1;
  const changes =
    isVersion1 && upgradeClusterFileV1(validated(VERSION_1_FIELDS, value, path), Date.now());
  return validated(
    CLUSTER,
    changes ? { ...value!, ...changes, v: CLUSTER_FILE_VERSION } : value,
    path,
  );
}

function validated<T>(schema: z.ZodType<T>, value: unknown, path: string): T {
  const parsed = schema.safeParse(value);
  if (parsed.success) return parsed.data;
  const { path: member, message } = parsed.error.issues[0]!;
  throw new NbosError(
    'file-corrupt',
    `${path}: ${member.join('.')}: ${message}`,
    'Delete this one file and start again with the options wanted; kernels stay.',
  );
}

/**
 * Writes cluster.json, and creates the data directory if it is missing.
 * @throws NbosError file-unwritable
 */
export function writeClusterFile(data: string, cluster: StoredClusterSettings): void {
  makeFolder(data, 0o700);
  writeFileAtomicallySync(fileOf(data), textOf(cluster));
}

/** Opens cluster.json now and returns a writer that still works after dropping root. */
export function openClusterFileWriter(data: string): (cluster: StoredClusterSettings) => void {
  const file = new PreopenedFile(fileOf(data));
  return (cluster) => file.write(textOf(cluster));
}

function textOf(cluster: StoredClusterSettings): string {
  return `${JSON.stringify(cluster, null, 2)}\n`;
}

/** Returns a function that restores cluster.json to its current content. */
export function prepareClusterRollback(data: string): () => void {
  const path = fileOf(data);
  const textNow = (): string => (existsSync(path) ? readFileSync(path, 'utf8') : '');
  const before = textNow();
  return () => {
    if (textNow() === before) return;
    if (before === '') rmSync(path, { force: true });
    else writeFileAtomicallySync(path, before);
  };
}

/**
 * Reads cluster.json of a data directory in which a gateway has run before.
 * @throws NbosError system-not-found
 */
export function requireClusterFile(data: string): StoredClusterSettings {
  const cluster = readClusterFile(data);
  if (cluster !== undefined) return cluster;
  throw new NbosError(
    'system-not-found',
    `${data} holds no system yet`,
    'Start its gateway first: nbos gateway --data DIR, or nbos up.',
  );
}
