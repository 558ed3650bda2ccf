import type { AgentLinks } from '../../protocol/wire/agent-links.ts';

/** The gateway's connections to its agents. */
export type AgentConnections = Pick<AgentLinks, 'request' | 'notify'>;
