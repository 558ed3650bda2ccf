import { existsSync, readFileSync } from 'node:fs';

/** Whether a process is stopped by a signal, or frozen with its cgroup. */
export function isStopped(pid: number): boolean {
  if (/\) T /.test(readFileSync(`/proc/${pid}/stat`, 'utf8'))) return true;
  const path = /^0::(.*)$/m.exec(readFileSync(`/proc/${pid}/cgroup`, 'utf8'))?.[1];
  return ['', '/unified']
    .map((mount) => `/sys/fs/cgroup${mount}${path}/cgroup.events`)
    .some((file) => existsSync(file) && readFileSync(file, 'utf8').includes('frozen 1'));
}
