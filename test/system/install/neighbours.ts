import type { Server } from './server.ts';

/** Cells that use up a server's memory or CPU. */

/** Starts workers of 100 MB until Linux kills one. Ends at the file `go`. */
export const GREEDY = `# nbos: gpus=0
import os, subprocess, sys, time
def crowd(most):
    code = 'import time; data = b"x" * 100_000_000; print(flush=True); time.sleep(999)'
    workers = []
    while len(workers) < most and all(each.poll() is None for each in workers):
        workers.append(subprocess.Popen([sys.executable, '-c', code], stdout=subprocess.PIPE))
        workers[-1].stdout.readline()
    while not os.path.exists('go'): time.sleep(0.1)
    for each in workers: each.kill(); each.wait()
    print('workers', len(workers))
crowd(40)`;

/** Busy loops that compete for one CPU, each in a session of its own. */
export function spinning(count: number): string {
  return `# nbos: gpus=0
import os
loop = f"setsid taskset -c {min(os.sched_getaffinity(0))} sha1sum /dev/zero &"
for _ in range(${count}): os.system(loop)`;
}

/** Each user's share of the CPU time that their busy loops get from now on. */
export async function cpuShareOf(server: Server, user: string, other: string): Promise<number> {
  const ticks = (users: string): string =>
    `$(for pid in $(pgrep -u ${users} sha1sum); do cat /proc/$pid/stat; done |
      awk '{ sum += $14 + $15 } END { print sum }')`;
  const both = ticks(`${user},${other}`);
  const read = async () => (await server.run(`echo ${ticks(user)} ${both}`)).split(' ').map(Number);
  const before = await read();
  await server.until(`test ${both} -gt ${before[1]! + 500}`);
  const after = await read();
  return (after[0]! - before[0]!) / (after[1]! - before[1]!);
}
