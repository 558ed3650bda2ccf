import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { PROJECT_ROOT } from '../skip.ts';

/** The slow and real test files of each tier, by name. `.ci/run` reads what each tier needs. */
export type Tiers = Readonly<Record<string, { readonly tests: readonly string[] }>>;

export const TIERS: Tiers = JSON.parse(
  readFileSync(join(PROJECT_ROOT, 'test', 'tiers.json'), 'utf8'),
);

/**
 * Mistakes that would keep a test out of CI, or run it twice. Quick files need no entry, because
 * every gate runs them all.
 */
export function tierMistakes(tiers: Tiers, files: readonly string[]): string[] {
  const listed = Object.values(tiers).flatMap(({ tests }) => tests);
  const tiered = files.filter((name) => /\.(slow|real)$/.test(name));
  return [
    ...tiered
      .filter((name) => !listed.includes(name))
      .map((name) => `${name} has no tier: add it to test/tiers.json`),
    ...listed
      .filter((name) => !tiered.includes(name))
      .map((name) => `${name} is no slow or real test: remove it from test/tiers.json`),
    ...listed
      .filter((name, at) => listed.indexOf(name) !== at)
      .map((name) => `${name} is in test/tiers.json twice: keep one entry`),
  ];
}
