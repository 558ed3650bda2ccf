import type { AgentLinks } from '../wire/agent-links.ts';

/** The gateway's connections to its agents. */
export type Agents = Pick<AgentLinks, 'request' | 'notify'>;
