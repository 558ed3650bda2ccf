import { NbosError } from '../../core/errors.ts';
import type { HostUnderCheck } from './host-under-check.ts';

/**
 * Severity of a finding. With a `warningResult` the host works with limitations; a `problemResult`
 * must be fixed.
 */
export type FindingSeverity = 'ok' | 'warning' | 'problem';

/** One result of a check, as text for the operator. */
export interface DoctorResult {
  level: FindingSeverity;
  /** what the check observed, such as a directory's path and its free space */
  found: string;
  /** advice to the operator on how to fix the finding; '' if nothing needs doing */
  todo: string;
}

/** One result of `nbos doctor`, with the name of the check that produced it. */
export interface DoctorFinding extends DoctorResult {
  check: string;
}

/** One diagnostic check of `nbos doctor`. */
export interface DoctorCheck {
  name: string;
  /** names of prerequisite checks; this one is skipped if any of them found a problem */
  after?: string | readonly string[];
  /** timeout of this check in ms, if it differs from the doctor's default */
  limitMs?: number;
  /** Whether this check is relevant to the configuration being examined. */
  applies(subject: HostUnderCheck): boolean;
  /**
   * Runs the check. An error that it throws is reported as a problem. A long check passes its early
   * results to `notify` instead of returning them.
   */
  run(subject: HostUnderCheck, notify?: (told: DoctorResult) => void): Promise<DoctorResult[]>;
}

export function okResult(found: string): DoctorResult {
  return { level: 'ok', found, todo: '' };
}

export function warningResult(found: string, todo: string): DoctorResult {
  return { level: 'warning', found, todo };
}

export function problemResult(found: string, todo: string): DoctorResult {
  return { level: 'problem', found, todo };
}

/** Converts a thrown error to a finding of level `problemResult`, with the error's hint as advice. */
export function problemFromError(error: unknown): DoctorResult {
  if (error instanceof NbosError)
    return problemResult(`${error.code}: ${error.message}`, error.hint);
  const { message } = error as Error;
  return problemResult(message || String(error), '');
}
