import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PROJECT_ROOT } from './skip.ts';

const ALLOWED_RISE_PERCENT = 10;

/** A committed count, with the reason for its last change. */
interface Committed {
  readonly value: number;
  readonly reason: string;
}

export interface CountOptions {
  /** Folder of the committed files. Default: test/data/counts. */
  readonly folder?: string;
  /** Unless empty, changed counts are recorded with this reason. Default: NBOS_COUNTS_REASON. */
  readonly reason?: string;
}

/**
 * Compares costs that do not depend on load, such as messages per cell, with those committed in
 * `<name>.json`. Throws when a count has risen by more than 10 %, is new, or is no longer measured,
 * so each call needs a `name` of its own. Recording leaves counts within 10 % as they are, so that
 * small rises add up until they fail.
 */
export function assertCountsHold(
  name: string,
  counts: Readonly<Record<string, number>>,
  {
    folder = join(PROJECT_ROOT, 'test', 'data', 'counts'),
    reason = process.env['NBOS_COUNTS_REASON'] ?? '',
  }: CountOptions = {},
): void {
  const file = join(folder, `${name}.json`);
  const committed: Record<string, Committed> = existsSync(file)
    ? JSON.parse(readFileSync(file, 'utf8'))
    : {};
  const problems = Object.keys(committed)
    .filter((key) => !(key in counts))
    .map((key) => `${key}: is committed, but was not measured`);
  const updated: Record<string, Committed> = {};
  for (const [key, measured] of Object.entries(counts)) {
    if (!(Number.isFinite(measured) && measured >= 0))
      throw new Error(`counts of ${name}: ${key} is ${measured}; expected a number of at least 0`);
    const value = Number(measured.toPrecision(4));
    const old = committed[key];
    updated[key] = { value, reason };
    if (!old?.reason?.trim() || typeof old.value !== 'number')
      problems.push(`${key}: is ${value}, and has no committed value with a reason`);
    else if (100 * Math.abs(value - old.value) <= ALLOWED_RISE_PERCENT * old.value)
      updated[key] = old;
    else if (value > old.value)
      problems.push(`${key}: rose from ${old.value} to ${value}, over ${ALLOWED_RISE_PERCENT} %`);
  }
  if (reason.trim() !== '') {
    mkdirSync(folder, { recursive: true });
    writeFileSync(file, `${JSON.stringify(updated, null, 2)}\n`);
  } else if (problems.length > 0) {
    throw new Error(
      `counts differ from ${file}:\n  ${problems.join('\n  ')}\n` +
        "If that is intended, run this test with NBOS_COUNTS_REASON='why' and commit the file.",
    );
  }
}
