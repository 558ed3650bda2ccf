import { cpus } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';

const SAMPLE_MS = 2_000;
const SPARE_CORES = 0.3;

function busyMs(): number {
  return cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys, 0);
}

/** Watches the machine for a moment, and resolves with whether part of a core was idle. */
export async function spareCpu(): Promise<boolean> {
  const before = busyMs();
  await sleep(SAMPLE_MS, undefined, { ref: false });
  return cpus().length - (busyMs() - before) / SAMPLE_MS >= SPARE_CORES;
}
