import { createInterface } from 'node:readline/promises';
import { Writable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { NbosError } from '../../core/errors.ts';

/** Asks for a value without echoing it, or reads it from a pipe. */
export async function promptForSecret(prompt: string): Promise<string> {
  if (!process.stdin.isTTY) return text(process.stdin);
  const output = new Writable({ write: (_piece, _encoding, done) => done() });
  const reader = createInterface({ input: process.stdin, output, terminal: true });
  process.stderr.write(`${prompt}: `);
  try {
    return await new Promise((resolve, reject) => {
      reader.once('line', resolve);
      reader.once('close', () => reject(new NbosError('interrupted', 'nothing was set')));
    });
  } finally {
    reader.close();
    process.stderr.write('\n');
  }
}
