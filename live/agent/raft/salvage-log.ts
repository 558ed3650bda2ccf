import { basename, format, parse } from 'node:path';
import { JOB_SESSION_ID } from '../../protocol/api/job-types.ts';
import { deterministicKernelId } from '../../protocol/log/deterministic-kernel-id.ts';
import type { Blob, KernelMeta } from '../../protocol/log/entries.ts';
import { NO_PINS } from '../../protocol/log/reasons-to-keep-process.ts';
import { fileBlobsOf } from '../../protocol/log/state-delta.ts';
import type { KernelReport } from '../../protocol/wire/messages.ts';
import type { RaftLogStore } from '../interfaces.ts';
import { createSingleMemberGroup, replayLocalLog } from './recover-from-local-log.ts';

/** The host on which a replaced log becomes a kernel of its own. */
export interface SalvageDependencies {
  readonly host: string;
  readonly logs: RaftLogStore;
  /** Gives the new kernel `to` these files of the replaced one. */
  share(to: string, files: readonly Blob[]): Promise<void>;
}

/** What the gateway knows of the log that has replaced a replica's. */
export interface ReplacementLogInfo {
  /** It did not begin with the replica's copy in the store. */
  readonly isUnknown?: boolean | undefined;
  readonly recovered?: KernelMeta['recovered'];
}

/** Whether the replica may have a notebook's variables that no replica in use has. */
export function mayBeLastCopy(
  { meta, member, members }: KernelReport,
  { recovered }: ReplacementLogInfo,
): boolean {
  const isAlone = members.length === 1 && members[0]!.member === member;
  if (!isAlone && member >= (recovered?.member ?? 0)) return false;
  return meta.language === 'python' && !meta.visits && meta.sessionType !== JOB_SESSION_ID;
}

/**
 * Copies the log of a stopped replica to a new kernel, because its own kernel went on without it.
 * Resolves with the new kernel's id, or undefined if the log has no variables, or none that its
 * successor lacks.
 */
export async function salvageLogAsNewKernel(
  { host, logs, share }: SalvageDependencies,
  { kernel, member }: KernelReport,
  { isUnknown, recovered }: ReplacementLogInfo,
): Promise<string | undefined> {
  const stored = await logs.load(kernel);
  if (stored === undefined) return undefined;
  const log = await replayLocalLog(kernel, stored);
  if (log.count === 0 && log.history.named.length === 0) return undefined;
  const units = [...log.units.values(), ...log.history.pastUnits()];
  const shared = recovered !== undefined && member < recovered.member ? recovered.index : log.saved;
  if (units.length === 0 || (shared >= log.changedAt && !isUnknown)) return undefined;
  const meta = metaOf(log.meta!, member, host);
  if ((await logs.load(meta.kernel)) !== undefined) return meta.kernel;
  await share(meta.kernel, fileBlobsOf(units));
  const cells = { open: [], decided: [], requests: [], ...NO_PINS };
  const state = { ...log.state(), ...cells, meta, saved: 0, generation: 0 };
  await createSingleMemberGroup(
    logs,
    { meta, member, host, index: log.applied, term: 1, nextTerm: 1 },
    state,
  );
  return meta.kernel;
}

/** The id follows from the replica, so that an attempt after a crash makes no second copy. */
function metaOf(original: KernelMeta, member: number, host: string): KernelMeta {
  const { dir, name } = parse(original.path || 'Untitled');
  const path = format({ dir, name: `${name}-from-${host}`, ext: '.ipynb' });
  const { KERNEL_ID: _id, ...env } = original.env;
  return {
    ...original,
    kernel: deterministicKernelId('copy', original.kernel, member),
    replicas: 1,
    setAsideFrom: original.kernel,
    env,
    path,
    name: basename(path),
    jupyterSession: '',
    file: '',
    detachedAt: 0,
  };
}
