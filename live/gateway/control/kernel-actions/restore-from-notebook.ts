import { createHmac } from 'node:crypto';
import { dirname, join } from 'node:path';
import { NbosError } from '../../../../core/errors.ts';
import type { Blob, StateUnit } from '../../../protocol/log/entries.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { KernelTable } from '../kernels/kernel-table.ts';
import type { ReplicaRecord } from '../kernels/lifecycle-state.ts';
import { isSavingAfterShutdown } from '../kernels/reopen-closed-kernels.ts';
import { copyVariables, type ForkDependencies } from './forks.ts';

/**
 * For `%restore … from other.ipynb`: copies that notebook's variables to the hosts of `kernel`, and
 * offers them to the replica that is about to run the command.
 * @throws NbosError request-refused
 */
export async function offerVariablesForRestore(
  parts: ForkDependencies & { table: KernelTable },
  kernel: LiveKernel,
  { host, member }: ReplicaRecord,
  cell: number,
  notebook: string,
): Promise<void> {
  const source = kernelOfNotebook(parts.table, kernel, notebook);
  await parts.lifecycle.until(
    source,
    () => !isSavingAfterShutdown(source, parts.isUp),
    parts.limits.startMs,
  );
  const { delta, when, condition, runningCell } = await copyVariables(parts, source, kernel, {
    force: true,
  });
  if (condition === undefined)
    throw new NbosError('request-refused', `the host of ${notebook} must be upgraded first`);
  const units = delta.units
    .filter(({ kind }) => kind !== 'ambient')
    .map((unit) => signedFor(unit, source.meta.stateKey, kernel.meta.stateKey));
  const state = { units, condition, runningCell, when: `${when} in ${notebook}` };
  await parts.links.request(host, { t: 'lend-variables', kernel: kernel.id, member, cell, state });
}

/** Looks only among the same user's kernels, so that nobody learns of another user's notebooks. */
function kernelOfNotebook(table: KernelTable, { meta }: LiveKernel, notebook: string): LiveKernel {
  const path = join(dirname(meta.path), notebook);
  const [source] = [...table]
    .filter((each) => !each.isDeletedOrHandedOver && each.meta.userId === meta.userId)
    .filter((each) => join(each.meta.path) === path)
    .sort(
      (a, b) =>
        Number(a.isRetained) - Number(b.isRetained) ||
        b.activity.lastActivityMs - a.activity.lastActivityMs,
    );
  const refuse = (why: string) => new NbosError('request-refused', why);
  if (source === undefined)
    throw refuse(`you have no kernel for ${path}. Give its path from this notebook's folder`);
  if (source.id === meta.kernel)
    throw refuse(`${notebook} is this notebook. Name a cell, as in "%restore model from 4"`);
  if (source.meta.spec !== meta.spec)
    throw refuse(`${notebook} uses the kernel ${source.meta.spec}, and this one ${meta.spec}`);
  return source;
}

/** Signs a blob with the new kernel's key, but only if its old signature was valid. */
function signedFor(unit: StateUnit, sourceKey: string, key: string): StateUnit {
  const mac = (hash: string, by: string): string =>
    createHmac('sha256', Buffer.from(by, 'hex')).update(hash).digest('hex');
  const signed = (blob: Blob): Blob =>
    blob.mac === mac(blob.hash, sourceKey) ? { ...blob, mac: mac(blob.hash, key) } : blob;
  return { ...unit, skeleton: signed(unit.skeleton), buffers: unit.buffers.map(signed) };
}
