import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { AgentConnections } from '../../../../live/gateway/control/agent-connections.ts';
import { HostRegistry } from '../../../../live/gateway/control/hosts/host-registry.ts';
import type { SchedulerLoop } from '../../../../live/gateway/control/scheduler-loop.ts';
import { GATEWAY_LIMITS } from '../../../../live/gateway/limits.ts';
import type { AgentHello } from '../../../../live/protocol/wire/messages.ts';
import { eventually } from '../../protocol/wire/eventually.ts';

const HELLO = { host: 'h1', peer: 'p', key: 'k', gpus: 0, kernels: [], pooled: [] };

test('a host that comes and goes gets work later each time it was lost', async () => {
  const none = (): void => undefined;
  let nowMs = 0;
  const lost: number[] = [];
  const posted: string[] = [];
  const loop = {
    core: {
      state: {
        hosts: [{ type: 0, spec: { gpuMillis: 0 } }],
        hostTypes: [],
        config: { hostTypes: [] },
      },
    },
    post: ({ kind }: { kind: string }) => posted.push(kind),
  };
  const hosts = new HostRegistry({
    loop: loop as unknown as SchedulerLoop,
    links: { notify: none, request: async () => [] } as unknown as AgentConnections,
    log: pino({ level: 'silent' }),
    expected: ['h1'],
    ...GATEWAY_LIMITS,
    suspectMs: 100,
    beatMs: 5,
    monotone: () => nowMs,
    revoked: () => [],
    events: {
      reported: none,
      positions: none,
      idle: none,
      isRecovered: () => true,
      accepts: () => true,
      awaits: () => false,
      lost: () => lost.push(nowMs),
      isOwn: () => false,
      isMovedFrom: () => false,
    },
  });
  hosts.start();
  const isUp = (): boolean => hosts.isUp('h1');
  const hear = (): void => hosts.hello(HELLO as unknown as AgentHello);
  const lose = async (times: number): Promise<void> => {
    // The clock goes on in steps: a great one would be the gateway's own absence.
    await eventually(() => {
      nowMs += 1;
      return lost.length === times;
    });
    hosts.wanted(0);
    hear();
  };
  try {
    hosts.wanted(0);
    hear();
    assert.ok(isUp());
    await lose(1);
    assert.ok(isUp(), 'once is no habit');
    await lose(2);
    assert.not.ok(isUp());
    const since = lost.at(-1)!;
    await eventually(() => {
      nowMs += 50;
      hosts.heartbeat('h1', []);
      return isUp();
    });
    assert.ok(nowMs - since >= 2_000, `${nowMs - since} ms`);
  } finally {
    hosts.close();
  }
});

test.run();
