import { NbosError } from '../../core/errors.ts';
import type { Subject } from './subject.ts';

/**
 * Severity of a finding. With a `warning` the host works with limitations; a `problem` must be
 * fixed.
 */
export type Level = 'ok' | 'warning' | 'problem';

/** One result of a check, as text for the operator. */
export interface Told {
  level: Level;
  /** what the check observed, such as a directory's path and its free space */
  found: string;
  /** advice to the operator on how to fix the finding; '' if nothing needs doing */
  todo: string;
}

/** One result of `nbos doctor`, with the name of the check that produced it. */
export interface Finding extends Told {
  check: string;
}

/** One diagnostic check of `nbos doctor`. */
export interface Check {
  name: string;
  /** names of prerequisite checks; this one is skipped if any of them found a problem */
  after?: string | readonly string[];
  /** timeout of this check in ms, if it differs from the doctor's default */
  limitMs?: number;
  /** Whether this check is relevant to the configuration being examined. */
  applies(subject: Subject): boolean;
  /**
   * Runs the check. An error that it throws is reported as a problem. A long check passes its early
   * results to `notify` instead of returning them.
   */
  run(subject: Subject, notify?: (told: Told) => void): Promise<Told[]>;
}

export function ok(found: string): Told {
  return { level: 'ok', found, todo: '' };
}

export function warning(found: string, todo: string): Told {
  return { level: 'warning', found, todo };
}

export function problem(found: string, todo: string): Told {
  return { level: 'problem', found, todo };
}

/** Converts a thrown error to a finding of level `problem`, with the error's hint as advice. */
export function problemOf(error: unknown): Told {
  if (error instanceof NbosError) return problem(`${error.code}: ${error.message}`, error.hint);
  const { message } = error as Error;
  return problem(message || String(error), '');
}
