import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { PROJECT_ROOT } from '../../support/skip.ts';

const PYTHON =
  process.env['NBOS_TRAINING_PYTHON'] ?? join(PROJECT_ROOT, '.cache/training/bin/python');

export const missingTraining = existsSync(PYTHON)
  ? ''
  : `${PYTHON} is not there (.ci/install training)`;

/** Debian's Python 3.11, whose garbage collector crashes on cycles that later versions survive. */
export const OLD_PYTHON = join(PROJECT_ROOT, '.cache/old-pythons/3.11/bin/python');

export const missingOldPython = existsSync(OLD_PYTHON)
  ? ''
  : `${OLD_PYTHON} is not there (.ci/install old-pythons)`;

/** The lines that compare.py prints. Rejects with them when a program differs. */
export function compare(words: readonly string[], python = PYTHON): Promise<string[]> {
  // Without compiled modules each import of the libraries takes three times as long.
  const env = { ...process.env, PYTHONDONTWRITEBYTECODE: '', HF_HUB_OFFLINE: '1' };
  const options = { cwd: join(PROJECT_ROOT, 'test/system'), env, maxBuffer: 1 << 26 };
  return new Promise((resolve, reject) => {
    execFile(python, ['training/compare.py', ...words], options, (error, out, said) => {
      const lines = out.trimEnd().split('\n');
      const wrong = lines.filter((line) => !/ moves, pins or notes on /.test(line));
      if (error === null) resolve(lines);
      else reject(new Error(`${wrong.join('\n')}\n${said}`));
    });
  });
}
