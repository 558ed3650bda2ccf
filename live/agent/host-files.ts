import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { parseStored } from '../format-version.ts';
import type { HostAddress } from '../wire/messages.ts';
import { writeWhole } from '../write-whole.ts';

/** What an agent remembers beside its logs, so that it finds the others without a gateway. */
export interface HostMemory {
  v: 1;
  /** its own peer endpoint: others know it */
  peer: string;
  hosts: readonly HostAddress[];
  /** keys that were shut out; left out for none */
  revoked?: readonly string[];
}

const NOTHING: HostMemory = { v: 1, peer: '', hosts: [] };

/**
 * What is there; nothing when it is missing or not readable: the gateway knows it too.
 * @throws NbosError format-version
 */
export async function recallHost(folder: string): Promise<HostMemory> {
  const path = join(folder, 'agent.json');
  const text = await readFile(path, 'utf8').catch(() => '');
  const memory = parseStored(path, text, 1) as HostMemory | undefined;
  const isWhole = memory?.v === 1 && typeof memory.peer === 'string' && Array.isArray(memory.hosts);
  return isWhole ? memory : NOTHING;
}

export async function rememberHost(folder: string, memory: HostMemory): Promise<void> {
  await writeWhole(join(folder, 'agent.json'), `${JSON.stringify(memory)}\n`);
}
