import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import { writeFileAtomicallySync } from '../../util/files/output.ts';
import { readVersionedJsonFile } from '../../util/files/versioned-json.ts';
import { sourceCodeHash } from '../matrix/source-code-hash.ts';

const MARK = 'experiment.json';
/**
 * Format of experiment.json. Files of version 1 lack the fields `format` and `code` (the source
 * hash).
 */
export const MANIFEST_FORMAT = { format: 'nbos-experiment', version: 2 } as const;

/**
 * The content of experiment.json, which records the experiment last started in a result folder, so
 * that --resume can verify that it continues the same experiment.
 */
export interface ExperimentManifest {
  readonly name: string;
  /** the keys of the experiment's runs, which name their folders under runs/ */
  readonly runs: readonly string[];
}

/** Writes experiment.json, which records the experiment that is being started in `out`. */
export function writeExperimentManifest(out: string, mark: ExperimentManifest): void {
  const text = JSON.stringify({ ...MANIFEST_FORMAT, code: sourceCodeHash(), ...mark });
  writeFileAtomicallySync(join(out, MARK), `${text}\n`);
}

/**
 * Returns the folder of the first run that experiment.json in `out` lists, as an array of one path.
 * The array is empty if that file is missing.
 */
export function firstRunFolderIn(out: string): string[] {
  const path = join(out, MARK);
  if (!existsSync(path)) return [];
  const { runs } = readVersionedJsonFile(path, MANIFEST_FORMAT, {
    hint: 'Move it away, or run the experiment again.',
    hasShape: (stored) => Array.isArray(stored['runs']),
  });
  return (runs as string[]).slice(0, 1).map((key) => join(out, 'runs', String(key)));
}

/**
 * Checks that `writeExperimentManifest` may overwrite the folder's experiment.json and, with
 * `resume`, that the same experiment was begun there. Returns a remark for the user if another
 * build began it. @throws NbosError file-corrupt, format-version, run-mismatch
 */
export function checkExperimentManifest(
  out: string,
  mark: ExperimentManifest,
  resume: boolean,
): string[] {
  const path = join(out, MARK);
  if (!existsSync(path)) {
    if (!resume) return [];
    throw new NbosError(
      'run-mismatch',
      `${path} does not exist: there is no experiment to resume`,
      'Leave --resume out to begin it.',
    );
  }
  const stored = readVersionedJsonFile(path, MANIFEST_FORMAT, {
    hint: 'Results would overwrite it. Move it away, or name another folder with --out.',
    hasShape: ({ runs }) => Array.isArray(runs),
  });
  if (!resume) return [];
  // A run's key includes the build, so the keys that another build stored cannot be compared.
  if (stored['name'] === mark.name && stored['code'] !== sourceCodeHash())
    return [
      `Another version of NotebookOS began this experiment. Results of two versions are never mixed, so its runs are performed again. The earlier results stay in ${join(out, 'runs')}.`,
    ];
  if (stored['name'] !== mark.name || String(stored['runs']) !== String(mark.runs))
    throw new NbosError(
      'run-mismatch',
      `${path}: the experiment, its traces or a policy changed since it began`,
      'Leave --resume out: results that still hold are used again.',
    );
  return [];
}
