import { summaryValue } from '../../sim/record/measures.ts';
import type { Summary } from '../../sim/record/summary.ts';
import { mean } from '../../traces/native/quantiles.ts';

/** Finds how many people one server can serve within the limits on errors and lost time. */

export const LOST = 'daily_lost_minutes';
export const ERRORS = 'oom_errors';
export const MAX_ERRORS = 1;
export const MAX_LOST_MINUTES = 10;
export const CARRIES_TEXT = `A server carries its people while neighbours cause under ${MAX_ERRORS} out-of-memory error a day in all, and a person loses under ${MAX_LOST_MINUTES} minutes on average.`;

/** The simulated days of one number of people under one policy. */
export interface Crowd {
  readonly policy: string;
  readonly users: number;
  readonly days: readonly { readonly seed: number; readonly summary: Summary }[];
}

export interface Capacity {
  /** the largest group size up to which all sizes met the limits; 0 for none */
  readonly max: number;
  /** the smallest group size that exceeded the limit on errors or lost time; Infinity for none */
  readonly tooMany: number;
}

export function capacityOf(crowds: readonly Crowd[], policy: string): Capacity {
  const own = crowds.filter((each) => each.policy === policy);
  const tooMany = Math.min(...own.filter((each) => !isCarried(each)).map(({ users }) => users));
  const fewer = own.map(({ users }) => users).filter((users) => users < tooMany);
  return { max: Math.max(0, ...fewer), tooMany };
}

export function capacityText({ max, tooMany }: Capacity): string {
  if (max === 0) return `under ${tooMany}`;
  return tooMany === Infinity ? `at least ${max}` : String(max);
}

function isCarried({ days }: Crowd): boolean {
  const meanOf = (column: string): number =>
    mean(days.map(({ summary }) => summaryValue(summary, column)));
  return (
    days.every(({ summary }) => summary['completed'] === summary['cells']) &&
    meanOf(ERRORS) < MAX_ERRORS &&
    meanOf(LOST) < MAX_LOST_MINUTES
  );
}
