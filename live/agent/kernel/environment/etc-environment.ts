import { readFile } from 'node:fs/promises';
import { VARIABLE_NAME_PATTERN } from '../../../protocol/grants/kernel-rights-and-secrets.ts';

/** The variables that a login gets from /etc/environment. As in pam_env, nothing is expanded. */
export async function readEtcEnvironment(
  file = '/etc/environment',
): Promise<Record<string, string>> {
  const text = await readFile(file, 'utf8').catch(() => '');
  const lines = text.replaceAll('\\\n', '').matchAll(/^[ \t]*(?:export )?(\w+)=([^#\n\0]*)/gm);
  const pairs = [...lines]
    .filter(([, name]) => VARIABLE_NAME_PATTERN.test(name!))
    .map(([, name, value]) => [name, value!.trimEnd().replace(/^["'](.*?)["']?$/, '$1')]);
  return Object.fromEntries(pairs);
}

/**
 * Adds the machine's variables to the agent's (`outer`). They replace the agent's, except for those
 * that the operator has `named` for kernels.
 */
export function withEtcEnvironment(
  outer: Readonly<Record<string, string | undefined>>,
  named: readonly string[],
  machine: Readonly<Record<string, string>>,
): Record<string, string | undefined> {
  const kept = Object.entries(outer).filter(([name]) => named.includes(name));
  return { ...outer, ...machine, ...Object.fromEntries(kept) };
}
