import { appendFileSync, existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Logger } from 'pino';
import { parseVersionedJson } from '../../../../util/files/format-version.ts';
import { writeFileAtomicallySync } from '../../../../util/files/output.ts';
import type { KernelTable } from './kernel-table.ts';

/** Most ids of deleted kernels that are loaded from the file `removed-kernels` at startup. */
const MAX_KEPT = 10_000;
const FORMAT = 1;
/** The file's first line. A file without it has version 1. */
const HEAD = JSON.stringify({ v: FORMAT });
const UUID = /^[0-9a-f-]{36}$/;

/**
 * Persists the ids of deleted kernels, so that a host that was offline does not revive them after a
 * gateway restart. If the file is lost they come back, but no data is lost. Returns the function
 * that records an id.
 * @throws NbosError format-version
 */
export function persistDeletedKernelIds(
  folder: string,
  table: KernelTable,
  log: Logger,
): (id: string) => void {
  const path = join(folder, 'removed-kernels');
  let lines: string[] = [];
  try {
    lines = readFileSync(path, 'utf8').split('\n');
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code !== 'ENOENT') log.warn({ err: error, path }, 'removed kernels are not known');
  }
  parseVersionedJson(path, lines[0] ?? '', FORMAT);
  const ids = lines.filter((line) => UUID.test(line)).slice(-MAX_KEPT);
  for (const id of ids) table.markRemoved(id);
  try {
    if (lines.length > 2 * MAX_KEPT)
      writeFileAtomicallySync(path, `${[HEAD, ...ids].join('\n')}\n`);
  } catch (error) {
    log.warn({ err: error, path }, 'the list of removed kernels was not shortened');
  }
  return (id) => {
    try {
      const head = existsSync(path) ? '' : `${HEAD}\n`;
      appendFileSync(path, `${head}${id}\n`, { mode: 0o600 });
    } catch (error) {
      log.warn({ err: error, path }, 'a removed kernel was not written down');
    }
  };
}
