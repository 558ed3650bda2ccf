import { existsSync } from 'node:fs';
import { shellQuote } from '../../core/config/shell-quote.ts';
import type { StoredClusterSettings } from '../site/cluster-file.ts';
import { SITE_FILE, UNIT_FILE } from './install/installed-paths.ts';

/** The command that starts one of the agents of `nbos up` by itself. */
export function localAgentCommand(host: string, data: string): string {
  return `npx nbos agent --host ${shellQuote(host)} --data ${shellQuote(data)}`;
}

/** The command that starts a host's agent again, on that host's machine. Undefined if the
 * operator has started the agent by hand, with flags that the gateway does not know. */
export function agentRestartCommand(
  host: string,
  data: string,
  { site, joins }: StoredClusterSettings,
): string | undefined {
  if (site?.path === SITE_FILE && existsSync(UNIT_FILE)) return 'sudo systemctl restart nbos';
  return joins === undefined ? localAgentCommand(host, data) : undefined;
}
