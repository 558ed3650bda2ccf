import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { basename } from 'node:path';
import type { ForeignGpuProcess } from '../../../protocol/wire/gpu-memory.ts';

const MAX_NAME_LENGTH = 64;
const MAX_LOOKUP_MS = 10_000;

/** Account names by uid. The uid stands in for a name that is unknown, or not looked up yet. */
const accounts = new Map<string, string>();

/** Names a process that the driver lists, and its owner if this agent can see the process. */
export function describeExternalProcess(
  pid: number,
  processName: string,
  mb: number,
): ForeignGpuProcess {
  // A program can rewrite its name to include its arguments, which may hold secrets.
  const name = basename(processName.split(/\s/)[0]!).slice(0, MAX_NAME_LENGTH);
  const uid = uidOf(pid);
  return { pid, name, mb, ...(uid !== undefined && { user: accountOf(uid) }) };
}

function uidOf(pid: number): string | undefined {
  try {
    return /^Uid:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1];
  } catch {
    return undefined;
  }
}

/** Looks the name up in the background, because a directory server must not delay a reading. */
function accountOf(uid: string): string {
  if (!accounts.has(uid)) {
    accounts.set(uid, `uid ${uid}`);
    execFile('getent', ['passwd', uid], { timeout: MAX_LOOKUP_MS }, (error, line) => {
      if (error === null) accounts.set(uid, line.split(':')[0]!);
    });
  }
  return accounts.get(uid)!;
}
