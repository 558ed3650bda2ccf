/**
 * The agents of all hosts of a running gateway, in one process and with the tests' stub kernels.
 * The cell `sleep N` takes N ms. Argument: the gateway's data directory.
 */
import { openLog } from '../../live/launch/log.ts';
import { startLocalAgent } from '../../live/launch/run-agent.ts';
import { InProcessTransport } from '../../live/protocol/wire/in-process-transport.ts';
import { requireClusterFile } from '../../live/site/cluster-file.ts';
import { StubFactory } from '../live/agent/stub-runtime.ts';

const data = process.argv[2]!;
const runtimes = new StubFactory((code) => ({
  runMs: Number(/sleep (\d+)/.exec(code)?.[1] ?? 0),
  prints: ['done\n'],
}));
const cluster = requireClusterFile(data);
const log = openLog(data, 'hosts', cluster.limits);
// Links between all pairs of many hosts would be more sockets than one process may have.
const nearby = new InProcessTransport();
await Promise.all(
  cluster.hosts.map((host) => startLocalAgent({ data, cluster, host, log, runtimes, nearby })),
);
