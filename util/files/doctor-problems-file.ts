import { readFileSync } from 'node:fs';
import { lchown, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { writeFileAtomically } from './atomic-write.ts';

/** The file through which the doctor, which needs root, tells the gateway its current problems. */

export interface SiteProblem {
  what: string;
  advice: string;
}

const NAME = 'problems.json';
const REREAD_MS = 5_000;
/** An older file was left by a service that no longer runs. */
const MAX_AGE_MS = 3_600_000;

/** Writes the file into a data directory, for the gateway's account alone. */
export async function writeDoctorProblems(
  data: string,
  problems: readonly SiteProblem[],
): Promise<void> {
  const { uid, gid } = await stat(join(data, 'gateway'));
  await writeFileAtomically(join(data, NAME), JSON.stringify({ at: Date.now(), problems }));
  await lchown(join(data, NAME), uid, gid);
}

/** Returns a function that gives the current problems, and is cheap to call often. */
export function createDoctorProblemsReader(data: string): () => readonly SiteProblem[] {
  let readAt = Number.NEGATIVE_INFINITY;
  let stored = { at: 0, problems: [] };
  return () => {
    if (performance.now() > readAt + REREAD_MS) {
      readAt = performance.now();
      try {
        stored = JSON.parse(readFileSync(join(data, NAME), 'utf8'));
      } catch {
        // Only servers of `nbos install` have the file.
      }
    }
    return Date.now() - stored.at < MAX_AGE_MS ? stored.problems : [];
  };
}
