import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { Proposals } from '../../../live/gateway/cells/proposals.ts';
import type { LiveKernel } from '../../../live/gateway/kernels/kernel.ts';
import { GATEWAY_LIMITS } from '../../../live/gateway/limits.ts';
import type { Agents } from '../../../live/gateway/links.ts';
import type { LogEntry } from '../../../live/log/entries.ts';
import type { GatewayRequest } from '../../../live/wire/messages.ts';

const AT = { member: 1, host: 'h1' };

function entryOf(epoch: number): LogEntry {
  return { v: 1, type: 'reset', epoch };
}

test('entries of one turn are one batch, and later entries of the kernel go on', async () => {
  const sent: number[] = [];
  const proposals = new Proposals({
    isApart: () => false,
    links: {
      request: async (_host: string, request: GatewayRequest) => {
        if (request.t === 'propose') sent.push(request.entries.length);
      },
      notify: () => true,
    } as Agents,
    isUp: () => true,
    isHeard: () => true,
    limits: GATEWAY_LIMITS,
    log: pino({ level: 'silent' }),
  });
  const kernel = { id: 'k', reachable: () => [AT] } as unknown as LiveKernel;
  await Promise.all([1, 2].map((epoch) => proposals.commit(kernel, entryOf(epoch))));
  await proposals.commit(kernel, entryOf(3));
  assert.equal(sent, [2, 1]);
});

test.run();
