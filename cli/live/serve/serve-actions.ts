import { NbosError } from '../../../core/errors.ts';
import { exitWithParent } from '../../../live/launch/child-processes.ts';
import { closeAgents } from '../../../live/launch/close-agents.ts';
import { openLog } from '../../../live/launch/log.ts';
import { raiseSessionPriority } from '../../../live/launch/raise-cpu-priority.ts';
import { waitForInterrupt } from '../../../live/launch/until-interrupted.ts';
import { dataFolder, requireClusterFile } from '../../../live/site/cluster-file.ts';
import type { PolicyLoader } from '../../../live/site/resolve-cluster-settings.ts';
import { isFlagSet, type ParsedArguments, requireString } from '../../arguments.ts';
import { gatewayCommandFromFlags, resolveHostSettings } from '../setting-flags.ts';
import { joiningAgentArguments } from './joined-host-arguments.ts';

/** Settings of `nbos agent` that only a host with --join uses. */
const JOIN_OPTIONS = ['keys', 'advertise', 'listen', 'config', 'set', 'trust-network'] as const;

// The commands below import the gateway's or the agent's code lazily, because loading both would
// slow down their start.

/** `nbos gateway`: serves until Ctrl-C; kernels stay with their agents. */
export async function serveGateway(given: ParsedArguments, load: PolicyLoader): Promise<void> {
  exitWithParent();
  raiseSessionPriority();
  const { runGateway } = await import('../../../live/launch/run-gateway.ts');
  const gateway = await Promise.race([
    runGateway(gatewayCommandFromFlags(given), load),
    waitForInterrupt(),
  ]);
  // Ctrl-C came before the gateway had started, for example while it waited as the standby of a
  // failover pair. There is nothing to close.
  if (gateway === undefined) process.exit(0);
  process.stdout.write(`ready ${gateway.url}\n`);
  if (!isFlagSet(given, 'quiet')) process.stdout.write(`${gateway.text}\n`);
  await waitForInterrupt();
  await gateway.close(false);
  process.exit(0);
}

/**
 * `nbos agent`: runs one host's agent until Ctrl-C, for a remote gateway or a local data directory.
 */
export async function serveAgent(typed: ParsedArguments): Promise<void> {
  exitWithParent();
  raiseSessionPriority();
  const joined = await joiningAgentArguments(typed);
  const given = resolveHostSettings(joined ?? typed);
  if (given.join !== undefined) {
    const { runJoiningAgent } = await import('./join-actions.ts');
    await runJoiningAgent(
      given,
      { quiet: isFlagSet(joined ?? typed, 'quiet') },
      joined !== undefined,
    );
    return;
  }
  const idle = JOIN_OPTIONS.find((name) => given[name] !== undefined);
  if (idle !== undefined)
    throw new NbosError('usage', `--${idle} is for a host that joins from another machine: --join`);
  const data = dataFolder(given.data);
  const cluster = requireClusterFile(data);
  const id = requireString(given, 'host');
  const host = cluster.hosts.find((each) => each.id === id);
  if (host === undefined)
    throw new NbosError(
      'usage',
      `--host: the system in ${data} has no host "${id}"`,
      `It has ${cluster.hosts.map((each) => each.id).join(', ')}.`,
    );
  const log = openLog(data, id, cluster.limits);
  const { startLocalAgent } = await import('../../../live/launch/run-agent.ts');
  const agent = await startLocalAgent({ data, cluster, host, log });
  process.stdout.write(`ready ${id}\n`);
  await waitForInterrupt();
  await agent.handOver();
  await closeAgents([agent]);
  process.exit(0);
}
