import { type ForkOptions, spawnSync } from 'node:child_process';

const UNSHARE = ['--net', 'sh', '-c', 'ip link set lo up && exec "$@"', '-'];

/**
 * Options that fork a test into a network namespace with only a loopback. Chromium aborts its
 * requests whenever an address of its machine changes, and tests with Docker engines add and remove
 * addresses. Those need root too, so without root there is nothing to avoid.
 */
export function inOwnNetwork(): ForkOptions {
  if (spawnSync('unshare', [...UNSHARE, 'true']).status !== 0) return {};
  return { execPath: 'unshare', execArgv: [...UNSHARE, process.execPath, ...process.execArgv] };
}
