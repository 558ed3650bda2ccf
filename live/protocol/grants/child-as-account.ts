import { type ChildProcess, fork, type StdioOptions } from 'node:child_process';
import { extname } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { UnixAccount } from './kernel-rights-and-secrets.ts';

/**
 * Forks the module `name`, which is in the same directory as the module `beside` (an
 * `import.meta.url`). The child gets an empty environment, because ours may hold tokens.
 */
export function forkSiblingModule(beside: string, name: string, stdio: StdioOptions): ChildProcess {
  const file = fileURLToPath(new URL(`${name}${extname(beside)}`, beside));
  return fork(file, [], { env: {}, execArgv: [], stdio });
}

/** Drops root permanently. Load all modules first: the account may be unable to read them. */
export function switchToAccount({
  uid,
  gid,
  groups,
}: Pick<UnixAccount, 'uid' | 'gid' | 'groups'>): void {
  process.setgroups!([...groups]);
  process.setgid!(gid);
  process.setuid!(uid);
}
