import { readdirSync, readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';

/** Linux counts CPU time in ticks of this length. */
const TICK_MS = 10;
const MEASURE_MS = 30_000;

/** Of a process and its children: each page divided by how many processes share it. */
export function proportionalMb(pid: number): number {
  const text = readFileSync(`/proc/${pid}/smaps_rollup`, 'utf8');
  const own = Number(/^Pss:\s+(\d+)/m.exec(text)?.[1] ?? 0) / 1024;
  return own + childrenOf(pid).reduce((sum, child) => sum + proportionalMb(child), 0);
}

export function childrenOf(pid: number): number[] {
  return readdirSync(`/proc/${pid}/task`)
    .flatMap((task) => readFileSync(`/proc/${pid}/task/${task}/children`, 'utf8').split(' '))
    .filter(Boolean)
    .map(Number);
}

/** User and system time of a process, its threads and all its descendants so far. */
export function cpuMs(pid: number): number {
  const line = readFileSync(`/proc/${pid}/stat`, 'utf8');
  // After the name: utime, stime, and the same of children that have ended.
  const ticks = line
    .slice(line.lastIndexOf(')') + 2)
    .split(' ')
    .slice(11, 15);
  const own = ticks.reduce((sum, each) => sum + Number(each) * TICK_MS, 0);
  return own + childrenOf(pid).reduce((sum, child) => sum + cpuMs(child), 0);
}

/** CPU time of the living threads of one process, to the microsecond. */
export function ownCpuMs(pid: number): number {
  const nsOf = (task: string): number =>
    Number.parseInt(readFileSync(`/proc/${pid}/task/${task}/schedstat`, 'utf8'), 10);
  return readdirSync(`/proc/${pid}/task`).reduce((sum, task) => sum + nsOf(task) / 1e6, 0);
}

/** The CPU time of one process in the next half minute, in percent of a core. */
export async function percentOfCore(pid: number): Promise<number> {
  const before = ownCpuMs(pid);
  const from = performance.now();
  await sleep(MEASURE_MS);
  return (100 * (ownCpuMs(pid) - before)) / (performance.now() - from);
}

/** Waits until a process and its descendants have finished starting and importing. */
export async function untilQuiet(pid: number, idleMsPerS = 100): Promise<void> {
  for (let second = 0; second < 600; second++) {
    const before = cpuMs(pid);
    await sleep(1_000);
    if (cpuMs(pid) - before < idleMsPerS && !isWorking(pid)) return;
  }
  throw new Error(`process ${pid} is still busy after ten minutes`);
}

/** Whether the main thread of the process or of a descendant runs, or waits for a CPU or a disk. */
export function isWorking(pid: number): boolean {
  const state = /^State:\s+(\w)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1];
  return state === 'R' || state === 'D' || childrenOf(pid).some(isWorking);
}
