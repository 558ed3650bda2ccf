import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { tryOrDefault } from './process-tree.ts';

/** Most builds of Linux list each thread's children, which saves reading all of /proc. */
const LISTS_CHILDREN = existsSync('/proc/thread-self/children');

/** The processes below `root`, parents first. Empty on a system without /proc. */
export function descendantsOf(root: number): number[] {
  const childrenOf = LISTS_CHILDREN ? listedChildren : scanChildren();
  const found = new Set(childrenOf(root));
  for (const pid of found) for (const child of childrenOf(pid)) found.add(child);
  return [...found];
}

/** The pids in a file, or none if the file is gone. */
export function readPidsFile(file: string): number[] {
  const words = tryOrDefault(() => readFileSync(file, 'utf8'), '').split(/\s/);
  return words.map(Number).filter((pid) => pid > 0);
}

/** Whether a thread of the process computes, or waits for a core or a disk. */
export function hasRunnableThread(pid: number): boolean {
  const statusOf = (thread: string): string =>
    tryOrDefault(() => readFileSync(`${thread}/status`, 'utf8'), '');
  return threadsOf(pid).some((thread) => /^State:\s+[RD]/m.test(statusOf(thread)));
}

function listedChildren(pid: number): number[] {
  return threadsOf(pid).flatMap((thread) => readPidsFile(`${thread}/children`));
}

/** The directory in /proc of each of the process's threads. */
function threadsOf(pid: number): string[] {
  return tryOrDefault(() => readdirSync(`/proc/${pid}/task`), []).map(
    (id) => `/proc/${pid}/task/${id}`,
  );
}

function scanChildren(): (pid: number) => number[] {
  const children = new Map<number, number[]>();
  for (const name of tryOrDefault(() => readdirSync('/proc'), []).filter((each) =>
    /^\d+$/.test(each),
  )) {
    const line = tryOrDefault(() => readFileSync(`/proc/${name}/stat`, 'utf8'), '');
    // The program name, in parentheses, may itself contain spaces and parentheses.
    const parent = Number(line.slice(line.lastIndexOf(')') + 2).split(' ')[1]);
    children.getOrInsert(parent, []).push(Number(name));
  }
  return (pid) => children.get(pid) ?? [];
}
