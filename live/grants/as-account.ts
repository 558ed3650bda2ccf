import { type ChildProcess, fork, type StdioOptions } from 'node:child_process';
import { extname } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Account } from './grant.ts';

/**
 * Starts the module `name` beside the module `beside` (its `import.meta.url`) in a new Node. The
 * child gets none of our environment, which may hold tokens.
 */
export function forkBeside(beside: string, name: string, stdio: StdioOptions): ChildProcess {
  const file = fileURLToPath(new URL(`${name}${extname(beside)}`, beside));
  // Only the source needs the loader that this process was started with.
  const execArgv = file.endsWith('.ts') ? process.execArgv : [];
  return fork(file, [], { env: {}, execArgv, stdio });
}

/** Gives up root for good. Modules must be loaded before, since the account may not read them. */
export function become({ uid, gid, groups }: Pick<Account, 'uid' | 'gid' | 'groups'>): void {
  process.setgroups!([...groups]);
  process.setgid!(gid);
  process.setuid!(uid);
}
