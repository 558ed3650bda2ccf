import { NbosError } from '../../../core/errors.ts';
import { type Arguments, demandedText, isSet } from '../../arguments.ts';
import { dataFolder, knownCluster } from '../options/cluster-file.ts';
import type { LoadPolicy } from '../options/system-options.ts';
import { hostSettings } from '../settings/site-file.ts';
import { joinedArguments } from '../site/joined.ts';
import { endWithParent } from './children.ts';
import { closeAgents } from './close-agents.ts';
import { openLog } from './log.ts';
import { putSessionFirst } from './session-first.ts';
import { untilInterrupted } from './until-interrupted.ts';

/** Settings of `nbos agent` that only a host with --join uses. */
const JOIN_OPTIONS = ['keys', 'advertise', 'listen', 'config', 'set', 'trust-network'] as const;

// The commands below import the gateway's or the agent's code lazily, because loading both would
// slow down their start.

/** `nbos gateway`: serves until Ctrl-C; kernels stay with their agents. */
export async function serveGateway(given: Arguments, load: LoadPolicy): Promise<void> {
  endWithParent();
  putSessionFirst();
  const { runGateway } = await import('./run-gateway.ts');
  const gateway = await Promise.race([runGateway(given, load), untilInterrupted()]);
  // Ctrl-C came before the gateway had started, for example while it waited as the standby of a
  // failover pair. There is nothing to close.
  if (gateway === undefined) process.exit(0);
  process.stdout.write(`ready ${gateway.url}\n`);
  if (!isSet(given, 'quiet')) process.stdout.write(`${gateway.text}\n`);
  await untilInterrupted();
  await gateway.close(false);
  process.exit(0);
}

/**
 * `nbos agent`: runs one host's agent until Ctrl-C, for a remote gateway or a local data directory.
 */
export async function serveAgent(typed: Arguments): Promise<void> {
  endWithParent();
  putSessionFirst();
  const joined = await joinedArguments(typed);
  const given = hostSettings(joined ?? typed);
  if (given.join !== undefined) {
    const { joinSystem } = await import('./join-actions.ts');
    await joinSystem(given, { quiet: isSet(joined ?? typed, 'quiet') }, joined !== undefined);
    return;
  }
  const idle = JOIN_OPTIONS.find((name) => given[name] !== undefined);
  if (idle !== undefined)
    throw new NbosError('usage', `--${idle} is for a host that joins from another machine: --join`);
  const data = dataFolder(given.data);
  const cluster = knownCluster(data);
  const id = demandedText(given, 'host');
  const host = cluster.hosts.find((each) => each.id === id);
  if (host === undefined)
    throw new NbosError(
      'usage',
      `--host: the system in ${data} has no host "${id}"`,
      `It has ${cluster.hosts.map((each) => each.id).join(', ')}.`,
    );
  const log = openLog(data, id, cluster.limits);
  const { runAgent } = await import('./run-agent.ts');
  const agent = await runAgent({ data, cluster, host, log });
  process.stdout.write(`ready ${id}\n`);
  await untilInterrupted();
  await agent.handOver();
  await closeAgents([agent]);
  process.exit(0);
}
