/**
 * All hosts of a system in one process, with stubs for kernels, until it is asked to end. Its
 * argument is the data directory of their gateway, which runs already.
 */
import { pino } from 'pino';
import { knownCluster } from '../../cli/live/options/cluster-file.ts';
import { runAgent } from '../../cli/live/serve/run-agent.ts';
import { Nearby } from '../../live/wire/nearby.ts';
import { StubFactory } from '../live/stub-runtime.ts';

const data = process.argv[2]!;
const cluster = knownCluster(data);
const log = pino({ level: 'silent' });
// Without sockets between the hosts: one process cannot have so many.
const common = { data, cluster, log, nearby: new Nearby() };
const agents = await Promise.all(
  cluster.hosts.map((host) => runAgent({ ...common, host, runtimes: new StubFactory() })),
);
process.send!('ready');
process.once('disconnect', async () => {
  await Promise.all(agents.map((agent) => agent.leave()));
  process.exit();
});
