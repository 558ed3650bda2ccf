import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setStallAwareTimeout } from '../../util/async/stall-aware-timeout.ts';
import { descendantsOf } from './kernel/process-tree/descendants.ts';
import type { KernelProcessLocator } from './kernel/process-tree/process-tree.ts';
import { signalPauseControls } from './kernel/process-tree/reaper.ts';

/** Pause these processes and answer with `id`, unless another order comes within `ms`. 0: never. */
export interface WatchdogCommand {
  readonly id: number;
  readonly ms: number;
  readonly address: KernelProcessLocator;
}

const watched = new Map<number, { address: KernelProcessLocator; timer: NodeJS.Timeout }>();

async function pause(address: KernelProcessLocator): Promise<void> {
  if ('container' in address) return askEngine(address, 'pause');
  const { pid, cgroup, reaper } = address;
  if (cgroup !== undefined) writeFileSync(join(cgroup, 'cgroup.freeze'), '1');
  else signalPauseControls(() => [-pid, ...descendantsOf(reaper ?? pid)]).pause();
}

async function askEngine(
  { engine, container }: Extract<KernelProcessLocator, { container: string }>,
  action: 'pause' | 'kill',
): Promise<void> {
  const { createEngineClient } = await import('./container/engine-client.ts');
  await createEngineClient(engine, process.env).docker.getContainer(container)[action]();
}

process.on('message', ({ id, ms, address }: WatchdogCommand) => {
  clearTimeout(watched.get(id)?.timer);
  watched.delete(id);
  if (ms === 0) return;
  // Answer after a failure too: the engine may carry out a request that has timed out.
  const answer = (): unknown => process.send!(id, () => undefined);
  const timer = setStallAwareTimeout(() => void pause(address).then(answer, answer), ms);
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
