import { spawnSync } from 'node:child_process';

/** Exits with 0 if Jupyter trusts the notebook, 3 if not, and 1 if nbformat is missing. */
const PROGRAM = `
import sys
from nbformat import read
from nbformat.sign import NotebookNotary
notebook, notary = read(sys.argv[2], 4), NotebookNotary()
if sys.argv[1] == 'sign':
    notary.sign(notebook)
sys.exit(0 if notary.check_signature(notebook) else 3)
`;
const NOT_TRUSTED = 3;
const LIMIT_MS = 60_000;

/**
 * Changes a notebook, and signs it again if Jupyter trusted it before. In an untrusted notebook,
 * Jupyter shows widgets and JavaScript figures as text. Returns false if the trust could not be
 * checked or restored.
 */
export async function keepingTrust(path: string, change: () => Promise<void>): Promise<boolean> {
  const before = asked('check', path);
  await change();
  if (before === 0) return asked('sign', path) === 0;
  return before === NOT_TRUSTED;
}

function asked(what: 'check' | 'sign', path: string): number | null {
  const options = { stdio: 'ignore', timeout: LIMIT_MS } as const;
  return spawnSync('python3', ['-c', PROGRAM, what, path], options).status;
}
