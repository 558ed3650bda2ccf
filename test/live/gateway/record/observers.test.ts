import { Registry } from 'prom-client';
import * as assert from 'uvu/assert';
import { registerGatewayMetrics } from '../../../../live/gateway/record/metrics.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import {
  Client,
  create,
  type Kit,
  startKit,
  stopKit,
  until,
} from '../control/control-plane-kit.ts';

const test = virtualSuite();
let kit: Kit;
test.after.each(() => stopKit(kit));

test('an observer that throws holds up neither cells nor the observers behind it', async () => {
  const seen: string[] = [];
  const broken = (): void => {
    throw new Error('a fault in an observer');
  };
  kit = startKit({ witness: () => ({ observers: [broken, ({ kind }) => void seen.push(kind)] }) });
  const client = new Client('s').attach(kit.controlPlane, await create(kit));
  assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
  assert.ok(seen.includes('cell-submitted'));
});

test('metrics show what agents report, in base units', async () => {
  kit = startKit({ limits: { suspectMs: 60_000, patienceLeastMs: 60_000 } });
  const { controlPlane } = kit;
  const kernel = await create(kit);
  const registry = new Registry();
  const { loop, table, hosts } = controlPlane;
  const metrics = registerGatewayMetrics({ registry, loop, table, hosts, refused: () => 0 });
  const vitals = { diskFreeBytes: 5, syncMs: 250, loopLateMs: 40, memoryBytes: 7, stopped: 2 };
  controlPlane.notice('h1', { t: 'agent-beat', at: 0, positions: [], vitals }, []);
  controlPlane.notice('h1', { t: 'lost-quorum', kernel, member: 1 }, []);
  const lines = (await registry.metrics()).split('\n');
  metrics.end();
  for (const line of [
    'nbos_host_disk_free_bytes{host="h1"} 5',
    'nbos_host_sync_seconds{host="h1"} 0.25',
    'nbos_host_loop_late_seconds{host="h1"} 0.04',
    'nbos_host_agent_memory_bytes{host="h1"} 7',
    'nbos_host_replicas_stopped{host="h1"} 2',
    'nbos_kernels_without_majority 1',
  ])
    assert.ok(lines.includes(line), line);
});

test('an idle kernel that has lost most of its hosts is counted before anybody uses it', async () => {
  kit = startKit({ hosts: 3 });
  const { loop, table, hosts } = kit.controlPlane;
  const kernel = table.get(await create(kit))!;
  await until(() => [...kernel.members.values()].every(({ joined }) => joined), 'all have joined');
  const registry = new Registry();
  registerGatewayMetrics({ registry, loop, table, hosts, refused: () => 0 }).end();
  for (const [count, host] of ['h2', 'h3'].entries()) {
    kit.agents.kill(host);
    await until(() => !hosts.isUp(host), 'the host is lost');
    assert.match(await registry.metrics(), `\nnbos_kernels_without_majority ${count}\n`);
  }
});

test.run();
