/** Formats a count with a singular or plural noun: "1 host", "1,200 cells". */
export function pluralize(count: number, noun: string): string {
  return `${count.toLocaleString('en-US')} ${noun}${count === 1 ? '' : 's'}`;
}

/** Formats a number of GPUs: "0.5 of a GPU", "1 GPU", "2 GPUs". */
export function gpusText(gpus: number): string {
  return gpus > 0 && gpus < 1 ? `${gpus} of a GPU` : pluralize(gpus, 'GPU');
}

/** Formats a share with one decimal, as in "12.5 %", or as "-" if the share is not finite. */
export function formatPercent(share: number): string {
  const digits = { minimumFractionDigits: 1, maximumFractionDigits: 1 };
  return Number.isFinite(share) ? `${(100 * share).toLocaleString('en-US', digits)} %` : '-';
}
