/**
 * Loaded into the gateway and the agents of a soak. On SIGUSR2 the process writes its timers and
 * memory to `$SOAK_PROBES/PID`. Until then the probe costs nothing.
 */
import { renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { queryObjects } from 'node:v8';

export interface Probe {
  /** the delay of each timer that is set, such as "100 ms" */
  timers: string[];
  heapMb: number;
  threads: number;
}

let threads = 0;
process.on('worker', (worker) => {
  threads++;
  worker.once('exit', () => threads--);
});

process.on('SIGUSR2', () => {
  const sample = setTimeout(() => undefined);
  clearTimeout(sample);
  // Node's own list of resources leaves out the timers that do not keep a process alive.
  const timers = queryObjects(sample.constructor, { format: 'summary' })
    .filter((timer) => timer.includes('_destroyed: false'))
    .map((timer) => `${/_idleTimeout: (\d+)/.exec(timer)?.[1]} ms`);
  const probe: Probe = { timers, heapMb: process.memoryUsage().heapUsed / 2 ** 20, threads };
  const file = join(process.env['SOAK_PROBES']!, String(process.pid));
  writeFileSync(`${file}.part`, JSON.stringify(probe));
  renameSync(`${file}.part`, file);
});
