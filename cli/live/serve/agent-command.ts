import { existsSync } from 'node:fs';
import { shellWord } from '../../../core/config/shell-word.ts';
import { SITE_FILE, UNIT_FILE } from '../install/layout.ts';
import type { ClusterFile } from '../options/cluster-file.ts';

/** The command that starts one of the agents of `nbos up` by itself. */
export function ownAgentCommand(host: string, data: string): string {
  return `npx nbos agent --host ${shellWord(host)} --data ${shellWord(data)}`;
}

/** The command that starts a host's agent again, on that host's machine. Undefined if the
 * operator has started the agent by hand, with flags that the gateway does not know. */
export function startCommandOf(
  host: string,
  data: string,
  { site, joins }: ClusterFile,
): string | undefined {
  if (site?.path === SITE_FILE && existsSync(UNIT_FILE)) return 'sudo systemctl restart nbos';
  return joins === undefined ? ownAgentCommand(host, data) : undefined;
}
