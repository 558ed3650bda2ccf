import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { AgentConnections } from '../../../../live/gateway/control/agent-connections.ts';
import { LogProposalQueue } from '../../../../live/gateway/control/cells/log-proposal-queue.ts';
import type { LiveKernel } from '../../../../live/gateway/control/kernels/kernel.ts';
import { GATEWAY_LIMITS } from '../../../../live/gateway/limits.ts';
import type { LogEntry } from '../../../../live/protocol/log/entries.ts';
import type { GatewayRequest } from '../../../../live/protocol/wire/messages.ts';

const AT = { member: 1, host: 'h1' };

function entryOf(epoch: number): LogEntry {
  return { v: 1, type: 'reset', epoch };
}

function proposalsTo(sent: (host: string, entries: readonly LogEntry[]) => void): LogProposalQueue {
  return new LogProposalQueue({
    isApart: () => false,
    links: {
      request: async (host: string, request: GatewayRequest) => {
        if (request.t === 'propose') sent(host, request.entries);
      },
      notify: () => true,
    } as AgentConnections,
    isUp: () => true,
    isHeard: () => true,
    limits: GATEWAY_LIMITS,
    log: pino({ level: 'silent' }),
  });
}

test('entries of one turn are one batch, and later entries of the kernel go on', async () => {
  const sent: number[] = [];
  const proposals = proposalsTo((_host, entries) => sent.push(entries.length));
  const kernel = { id: 'k', reachable: () => [AT] } as unknown as LiveKernel;
  await Promise.all([1, 2].map((epoch) => proposals.commit(kernel, entryOf(epoch))));
  await proposals.commit(kernel, entryOf(3));
  assert.equal(sent, [2, 1]);
});

test('each START of one turn goes through its own executor', async () => {
  const sent: string[] = [];
  const proposals = proposalsTo((host, entries) =>
    sent.push(`${host}: ${entries.map(({ type }) => type)}`),
  );
  const members = new Map([AT, { member: 2, host: 'h2' }].map((each) => [each.member, each]));
  const kernel = { members, reachable: () => [...members.values()] } as unknown as LiveKernel;
  const startOn = (executor: number) => ({ type: 'start', executor }) as LogEntry;
  const entries = [startOn(1), entryOf(1), startOn(2), entryOf(2)];
  await Promise.all(entries.map((entry) => proposals.commit(kernel, entry)));
  assert.equal(sent, ['h1: start,reset', 'h2: start,reset']);
});

test.run();
