import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setAnswerTimeout } from '../../async/timeout.ts';
import { descendantsOf } from '../kernel/tree/descendants.ts';
import { pausing } from '../kernel/tree/reaper.ts';
import type { ProcessAddress } from '../kernel/tree/tree.ts';

/** Pause these processes and answer with `id`, unless another order comes within `ms`. 0: never. */
export interface WatchdogOrder {
  readonly id: number;
  readonly ms: number;
  readonly address: ProcessAddress;
}

const watched = new Map<number, { address: ProcessAddress; timer: NodeJS.Timeout }>();

async function pause(address: ProcessAddress): Promise<void> {
  if ('container' in address) return askEngine(address, 'pause');
  const { pid, cgroup, reaper } = address;
  if (cgroup !== undefined) writeFileSync(join(cgroup, 'cgroup.freeze'), '1');
  else pausing(() => [-pid, ...descendantsOf(reaper ?? pid)]).pause();
}

async function askEngine(
  { engine, container }: Extract<ProcessAddress, { container: string }>,
  action: 'pause' | 'kill',
): Promise<void> {
  const { engineAt } = await import('../container/engine.ts');
  await engineAt(engine, process.env).docker.getContainer(container)[action]();
}

process.on('message', ({ id, ms, address }: WatchdogOrder) => {
  clearTimeout(watched.get(id)?.timer);
  watched.delete(id);
  if (ms === 0) return;
  // Answer after a failure too: the engine may carry out a request that has timed out.
  const answer = (): unknown => process.send!(id, () => undefined);
  const timer = setAnswerTimeout(() => void pause(address).then(answer, answer), ms);
  watched.set(id, { address, timer });
});

// The agent has exited. Its kernels end with it, except in containers that are paused or lack the
// Python helper.
process.on('disconnect', () => {
  for (const { address, timer } of watched.values()) {
    clearTimeout(timer);
    if ('container' in address) askEngine(address, 'kill').catch(() => undefined);
  }
});
