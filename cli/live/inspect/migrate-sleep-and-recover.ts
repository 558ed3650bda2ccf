import { spawn } from 'node:child_process';
import { readFileSync, readlinkSync } from 'node:fs';
import { NbosError } from '../../../core/errors.ts';
import { type AdminClient, findKernelByName } from '../../../live/client/admin-client.ts';
import type {
  FaultRequest,
  KernelStatus,
  MigrateRequest,
  TokenRecord,
} from '../../../live/protocol/api/admin-types.ts';
import { textTable } from '../../../util/text/text-table.ts';
import {
  getNumber,
  getString,
  isFlagSet,
  type ParsedArguments,
  printNote,
  printResult,
  requireString,
} from '../../arguments.ts';
import { connectAdminClient, connectToKernel } from './inspect-actions.ts';

/** `nbos migrate`: moves one replica of a kernel to another host. */
export async function migrateReplica(given: ParsedArguments): Promise<void> {
  const { client, kernel } = await connectToKernel(given);
  const replica = getString(given, 'replica');
  const to = getString(given, 'to');
  const request: MigrateRequest = {};
  if (replica !== undefined) request.replica = replica;
  if (to !== undefined) request.to = to;
  const answer = await client.migrate(kernel.id, request);
  printResult(
    given,
    `${kernel.id}: a replica moved from ${answer.from} to ${answer.to} (${answer.replica})`,
    answer,
  );
}

/** `nbos sleep`: hibernates a kernel, which ends its processes but keeps its saved variables. */
export async function hibernateKernel(given: ParsedArguments): Promise<void> {
  const { client, kernel } = await connectToKernel(given);
  const force = isFlagSet(given, 'force');
  // Only a terminal gets the steps, so that what a script reads does not depend on timing.
  await client.sleep(kernel.id, { force }, (step) => {
    if (process.stderr.isTTY) printNote(given, `${kernel.id}: ${step}`);
  });
  const caveat = force ? ', except any that could not be saved' : '';
  const text = `${kernel.id}: hibernated; its next cell brings its variables back${caveat}`;
  printResult(given, text, { kernel: kernel.id });
}

const UUID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;

/** `nbos recover`: rebuilds a kernel from one surviving replica, or from the state store. */
export async function recoverKernel(given: ParsedArguments): Promise<void> {
  const from = requireString(given, 'from');
  const client = connectAdminClient();
  const word = requireString(given, 'kernel');
  const { kernels } = await client.status();
  // The gateway does not list kernels that exist only in the store.
  const id = from === 'store' && UUID.test(word) ? word : findKernelByName(kernels, word).id;
  const waits = from === 'store' && kernels.some((each) => each.id === id && each.waitsForHost);
  const answer = await (waits ? client.stopWaiting(id) : client.recover(id, { from }));
  const { host, replica, hostShortage } = answer;
  const restored =
    host === ''
      ? 'will be restored from the store with its next cell'
      : `restored from the store on ${host} as ${replica}`;
  const text =
    from === 'store' ? restored : `recovered from its replica on ${host}, which is ${replica} now`;
  const warning = hostShortage === undefined ? '' : `\nCells cannot run yet: ${hostShortage}`;
  printResult(given, `${id}: ${text}${warning}`, answer);
}

/** `nbos fault NAME`: injects a fault. The gateway validates the target. */
export async function injectFault(given: ParsedArguments): Promise<void> {
  const client = connectAdminClient();
  const request = await faultRequest(given, client);
  await client.fault(request);
  printResult(given, `set: ${Object.values(request).join(' ')}`, request);
}

async function faultRequest(given: ParsedArguments, client: AdminClient): Promise<FaultRequest> {
  const fault = (given['_'] as unknown[])[1] as FaultRequest['fault'];
  const forMs = getNumber(given, 'for');
  const lasting = forMs === undefined ? {} : { forMs };
  switch (fault) {
    case 'fail-next':
      return { fault, kernel: await kernelId(given, client) };
    case 'yield-next':
      return { fault, kernel: await kernelId(given, client), times: getNumber(given, 'times')! };
    case 'kill-replica': {
      const replica = getString(given, 'replica');
      const kernel = await kernelId(given, client);
      return { fault, kernel, ...(replica === undefined ? {} : { replica }) };
    }
    case 'disconnect-host':
    case 'disk-full':
      return { fault, host: requireString(given, 'host'), ...lasting };
    case 'slow-host': {
      const delayMs = getNumber(given, 'delay')!;
      return { fault, host: requireString(given, 'host'), delayMs, ...lasting };
    }
    default:
      return { fault, on: requireString(given, 'state') === 'on' };
  }
}

async function kernelId(given: ParsedArguments, client: AdminClient): Promise<string> {
  const { kernels } = await client.status();
  return findKernelByName(kernels, requireString(given, 'kernel')).id;
}

/** Length of an ISO date such as 2026-11-23. */
const DATE_CHARS = 10;

/** `nbos token add`: creates an access token for a user, and prints it. */
export async function addToken(given: ParsedArguments): Promise<void> {
  const days = getNumber(given, 'days');
  const [name, label] = [requireString(given, 'name'), getString(given, 'label')];
  const record = await connectAdminClient().addToken(name, isFlagSet(given, 'admin'), days, label);
  printNote(given, `${describedUser(record)}; the token is shown only now:`);
  printResult(given, record.token ?? '', record);
}

function describedUser({ name, admin, endsAt = '', folders, isFolderFound }: TokenRecord): string {
  const who = `${name}${admin ? ', an administrator' : ''}, until ${endsAt.slice(0, DATE_CHARS)}`;
  if (folders === undefined) return `${who}, has all of the workspace`;
  const found = isFolderFound
    ? `; ${name}/ already existed: its files now belong to this user`
    : '';
  return `${who}, has ${folders.map((each) => `${each}/`).join(' and ')} of the workspace${found}`;
}

/** `nbos token list`: prints the user, label and validity period of each access token. */
export async function listTokens(given: ParsedArguments): Promise<void> {
  const records = await connectAdminClient().tokens();
  const rows = records.map(({ name, label = '', admin, createdAt, endsAt = 'no end' }) => [
    name,
    label,
    admin ? 'yes' : 'no',
    createdAt,
    endsAt,
  ]);
  printResult(given, textTable(['user', 'label', 'admin', 'since', 'until'], rows), records);
}

/** `nbos token remove`: removes a user, or with `--label` revokes only one of the user's tokens. */
export async function removeToken(given: ParsedArguments): Promise<void> {
  const name = requireString(given, 'name');
  const label = getString(given, 'label');
  const keepsKernels = label !== undefined || isFlagSet(given, 'keep-kernels');
  await connectAdminClient().removeToken(name, label, keepsKernels);
  if (!keepsKernels) await warnOfDownHosts(given, name);
  const kernels = keepsKernels ? '' : ', and its kernels are shut down';
  const done =
    label === undefined
      ? `removed; its token is no longer valid${kernels}; its secrets are deleted`
      : `the token with the label "${label}" is no longer valid`;
  printResult(given, `${name}: ${done}`, { name });
}

/** Warns that hosts which are down may still run the processes of removed users. */
export async function warnOfDownHosts(given: ParsedArguments, users: string): Promise<void> {
  // The status request fails if an administrator has just removed their own user, so ignore errors.
  const status = await connectAdminClient()
    .status()
    .catch(() => undefined);
  const silent = status?.hosts.filter(({ up }) => !up).map(({ id }) => id) ?? [];
  if (silent.length > 0)
    printNote(
      given,
      `warning: processes of ${users} may run on ${silent.join(', ')} until the agent there connects again`,
    );
}

/** `nbos token release`: frees a user name, so that another person can get it. */
export async function runTokenReleaseCommand(given: ParsedArguments): Promise<void> {
  const name = requireString(given, 'name');
  const keepsFiles = isFlagSet(given, 'keep-files');
  await connectAdminClient().releaseName(name, keepsFiles);
  const files = keepsFiles ? ', with its files and retained variables' : '';
  printResult(given, `${name}: the next token or login of this name gets it${files}`, { name });
}

/**
 * `nbos shell KERNEL`: opens a shell with the working directory and environment of the kernel's
 * executor (the replica that runs its cells). That process must be on this machine.
 */
export async function openKernelShell(given: ParsedArguments): Promise<void> {
  const { kernel } = await connectToKernel(given);
  const pid = processOf(kernel);
  const place = placeOf(pid);
  const shell = process.env['SHELL'] || '/bin/sh';
  printNote(given, `${shell} beside process ${pid}, in ${place.cwd}`);
  const child = spawn(shell, [], { ...place, ...ownerOfProcess(pid), stdio: 'inherit' });
  // The terminal sends Ctrl-C to both processes; leave it to the shell.
  const deaf = (): void => undefined;
  process.on('SIGINT', deaf);
  process.exitCode = await new Promise<number>((resolve, reject) => {
    child.once('error', (error) =>
      reject(new NbosError('file-not-found', `${shell} cannot be started: ${error.message}`)),
    );
    child.once('exit', (code) => resolve(code ?? 1));
  });
  process.off('SIGINT', deaf);
}

/**
 * When this command runs as root, returns the uid and gid of the kernel process for the shell to
 * run as. A root shell would be unsafe: the kernel's user controls the programs on its PATH.
 */
function ownerOfProcess(pid: number): { uid?: number; gid?: number } {
  if (process.getuid?.() !== 0 || process.platform !== 'linux') return {};
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  const idOf = (kind: string) => Number(new RegExp(`^${kind}:\\s+(\\d+)`, 'm').exec(status)?.[1]);
  return { uid: idOf('Uid'), gid: idOf('Gid') };
}

function processOf(kernel: KernelStatus): number {
  const replica =
    kernel.replicas.find(({ id }) => id === kernel.executor) ??
    kernel.replicas.find(({ pid }) => pid !== 0);
  if (replica !== undefined && replica.pid !== 0) return replica.pid;
  throw new NbosError(
    'kernel-unknown',
    `kernel ${kernel.id} has no process now`,
    'Run a cell, or look at nbos status.',
  );
}

/**
 * Reads the working directory and environment of process `pid` from /proc. Outside Linux, returns
 * the working directory and environment of the current process instead.
 */
function placeOf(pid: number): { cwd: string; env: NodeJS.ProcessEnv } {
  if (process.platform !== 'linux') return { cwd: process.cwd(), env: process.env };
  try {
    const cwd = readlinkSync(`/proc/${pid}/cwd`);
    const pairs = readFileSync(`/proc/${pid}/environ`, 'utf8').split('\0').filter(Boolean);
    const env = Object.fromEntries(
      pairs.map((pair) => [pair.slice(0, pair.indexOf('=')), pair.slice(pair.indexOf('=') + 1)]),
    );
    const { TERM, SHELL, HOME } = process.env;
    return { cwd, env: { ...env, TERM, SHELL, HOME: env['HOME'] ?? HOME } };
  } catch {
    throw new NbosError(
      'kernel-unknown',
      `process ${pid} of the executor is not on this machine, or not yours`,
      'Run nbos shell as the same user on its host.',
    );
  }
}
