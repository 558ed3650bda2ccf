import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { PROJECT_ROOT } from '../skip.ts';

const PYTHON =
  process.env['NBOS_TRAINING_PYTHON'] ?? join(PROJECT_ROOT, '.cache/training/bin/python');

export const missingTraining = existsSync(PYTHON) ? '' : `${PYTHON} is not there (.ci/training)`;

/** The lines that compare.py prints. Rejects with them when a program differs. */
export function compare(words: readonly string[]): Promise<string[]> {
  // Without compiled modules each import of the libraries takes three times as long.
  const env = { ...process.env, PYTHONDONTWRITEBYTECODE: '', HF_HUB_OFFLINE: '1' };
  const options = { cwd: join(PROJECT_ROOT, 'test'), env, maxBuffer: 1 << 26 };
  return new Promise((resolve, reject) => {
    execFile(PYTHON, ['training/compare.py', ...words], options, (error, out, said) => {
      const lines = out.trimEnd().split('\n');
      const wrong = lines.filter((line) => !/ moves, notes on /.test(line));
      if (error === null) resolve(lines);
      else reject(new Error(`${wrong.join('\n')}\n${said}`));
    });
  });
}
