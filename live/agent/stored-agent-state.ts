import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { writeFileAtomically } from '../../util/files/atomic-write.ts';
import { parseVersionedJson } from '../../util/files/format-version.ts';
import type { HostAddress, HostOptionValues } from '../protocol/wire/messages.ts';

/** What an agent stores beside its logs, so that it can find its peers without a gateway. */
export interface StoredAgentState {
  v: 1;
  /** The endpoint on which this agent listens for other agents. It is reused after a restart. */
  peer: string;
  hosts: readonly HostAddress[];
  /** Revoked public keys, if any. */
  revoked?: readonly string[];
  /** The options that the gateway last sent, if any. */
  options?: HostOptionValues | undefined;
}

const NOTHING: StoredAgentState = { v: 1, peer: '', hosts: [] };

/**
 * Reads agent.json. A missing or damaged file counts as empty, since the gateway has the data.
 * @throws NbosError format-version
 */
export async function readAgentState(folder: string): Promise<StoredAgentState> {
  const path = join(folder, 'agent.json');
  const text = await readFile(path, 'utf8').catch(() => '');
  const memory = parseVersionedJson(path, text, 1) as StoredAgentState | undefined;
  const isWhole = memory?.v === 1 && typeof memory.peer === 'string' && Array.isArray(memory.hosts);
  return isWhole ? memory : NOTHING;
}

export async function writeAgentState(folder: string, memory: StoredAgentState): Promise<void> {
  await writeFileAtomically(join(folder, 'agent.json'), `${JSON.stringify(memory)}\n`);
}
