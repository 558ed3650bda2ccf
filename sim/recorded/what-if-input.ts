import type { RunSummary } from '../record/summary.ts';
import type { TraceWithOptions } from './recording-to-trace.ts';

/** A run that a what-if changes: its workload, cluster and policy. */
export interface WhatIfBasis extends TraceWithOptions {
  /** name of the policy, or path of its file */
  readonly policy: string;
  /** ms since the epoch at which the trace's clock is 0 */
  readonly epochMs: number;
  /** the summary that a finished run has stored */
  readonly recorded?: RunSummary | undefined;
  /** says so if the trace had to be rebuilt from the run's reports */
  readonly note?: string;
}

const COLUMN_TYPES = { Float64Array, Uint32Array, Uint16Array, Uint8Array };

/** Serializes a basis for the page. JSON has no typed arrays, so each is tagged with its type. */
export function basisToJson(basis: WhatIfBasis): string {
  return JSON.stringify(basis, (_, value: unknown) => {
    if (!ArrayBuffer.isView(value)) return value;
    return { columnType: value.constructor.name, values: Array.from(value as Float64Array) };
  });
}

export function basisFromJson(text: string): WhatIfBasis {
  type Tagged = { columnType?: keyof typeof COLUMN_TYPES; values?: number[] } | null;
  return JSON.parse(text, (_, value: Tagged) =>
    value?.columnType && Array.isArray(value.values)
      ? new COLUMN_TYPES[value.columnType](value.values)
      : value,
  );
}
