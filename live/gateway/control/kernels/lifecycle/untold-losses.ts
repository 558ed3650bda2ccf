import type { KernelMeta, StateLoss, UntoldLosses } from '../../../../protocol/log/entries.ts';
import { type PinFields, pinsOf } from '../../../../protocol/log/reasons-to-keep-process.ts';

/**
 * Losses that only the gateway knows of, such as cells that the store lacked. They are part of the
 * kernel's metadata until a cell has reported them, so that a restarted gateway still has them.
 */

const MAX_UNTOLD = 8;
const MAX_CELLS_NAMED = 8;
/** The id of the loss that a restore assumes until the store has answered. */
const ASSUMED_ID = 0;

export type NewLoss = Omit<StateLoss, 'id'>;

export const ONLY_PYTHON_LOSS: NewLoss = {
  cause: 'everything',
  detail: 'only Python variables are saved',
};

/** `meta.untold` with one more loss, if there is one, in place of an assumed one. */
export function untoldWith({ untold }: KernelMeta, loss: NewLoss | undefined, id: number) {
  const earlier = (untold?.losses ?? []).filter((each) => each.id !== ASSUMED_ID);
  const losses = loss === undefined ? earlier : [...earlier, { ...loss, id }].slice(-MAX_UNTOLD);
  return { ...untold, losses, toldTo: undefined } satisfies UntoldLosses;
}

/** The metadata for a log that begins from the store, in case the gateway ends before the answer. */
export function withAssumedLoss(meta: KernelMeta): KernelMeta {
  const loss = { cause: 'last cells', detail: 'the kernel continues from its stored copy' };
  return { ...meta, untold: untoldWith(meta, { ...loss, event: 'host-lost' }, ASSUMED_ID) };
}

/** The metadata of a kernel that was awake when the gateway and all hosts ended. */
export function withSiteEndedLoss(meta: KernelMeta, dateMs: number): KernelMeta {
  const lastCells = { cause: 'last cells', detail: 'the kernel was not shut down first' };
  const loss = meta.language === 'python' ? lastCells : ONLY_PYTHON_LOSS;
  if (meta.untold?.losses?.at(-1)?.detail === loss.detail) return meta;
  return { ...meta, untold: untoldWith(meta, { ...loss, event: 'restart' }, dateMs) };
}

/** `meta.untold` after the user has asked for a loss, or an error has reported it to `by`. */
export function untoldAccepting(
  { untold }: KernelMeta,
  accepted: 'pins' | 'all',
  by?: UntoldLosses['acceptedBy'],
): UntoldLosses {
  return untold?.accepted === 'all' ? untold : { ...untold, accepted, acceptedBy: by };
}

/** The loss if the process ends after a verification that could not run, which no helper knows. */
export function lossOfVerification(state: PinFields): NewLoss | undefined {
  const pin = pinsOf(state).find(({ kind, variable }) => kind === 'unverified' && variable === '');
  return pin && { cause: 'unverified', detail: pin.reason.replace(/\.$/, ''), wasPinned: true };
}

/** The loss of the changes of the cells with these execution counts. */
export function lossOfCells(counts: readonly number[]): NewLoss {
  const named = counts.slice(0, MAX_CELLS_NAMED).map((count) => `[${count}]`);
  const more = counts.length > named.length ? ` and ${counts.length - named.length} more` : '';
  const subject = `${counts.length === 1 ? 'cell' : 'cells'} ${named.join(', ')}${more}`;
  return { cause: 'cells', subject, event: 'host-lost' };
}
